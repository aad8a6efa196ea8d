"""Recording and alert rules, judged by promtool; every alert has its page, and every series that is asked for is one of ours."""

from __future__ import annotations

import ast
import json
import re
import subprocess
from pathlib import Path

import pytest
import yaml
from places import CHART, ROOT
from test_chart import with_values

RULES = CHART / "rules" / "anabranch.yaml"
HERE = Path(__file__).resolve().parent
ALL_RULES = [rule for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]]
ALERTS = {rule["alert"]: rule for rule in ALL_RULES if "alert" in rule}


@pytest.fixture(scope="session")
def promtool() -> Path:
    done = subprocess.run([ROOT / "tools" / "setup" / "prometheus.sh"], check=True, capture_output=True, text=True)
    return Path(done.stdout.strip()) / "promtool"


def test_alerts_fire_when_they_should_and_not_before(promtool: Path) -> None:
    for command in (["check", "rules", str(RULES)], ["test", "rules", str(HERE / "rules_test.yaml")]):
        done = subprocess.run([promtool, *command], capture_output=True, text=True, cwd=HERE)
        assert done.returncode == 0, done.stdout + done.stderr


def test_every_alert_has_a_test_that_causes_its_condition() -> None:
    nodes = [node for path in (ROOT / "tests" / "alerts").glob("test_*.py") for node in ast.walk(ast.parse(path.read_text()))]
    entered = [node.context_expr for node in nodes if isinstance(node, ast.withitem)]
    calls = [it for it in entered if isinstance(it, ast.Call) and ast.unparse(it.func).endswith(".raises")]
    assert {name.value for call in calls for name in call.args if isinstance(name, ast.Constant)} == set(ALERTS)


def test_every_alert_has_its_page() -> None:
    for name, rule in ALERTS.items():
        page = ROOT / rule["annotations"]["runbook"]
        assert name in page.read_text(), page


def test_no_rule_mixes_installations() -> None:
    for rule in ALL_RULES:
        assert not re.search(r"\b(sum|min|max|avg|count|by|on) ?\((?!cluster, namespace)", rule["expr"]), rule


def test_a_panel_shows_one_installation_and_works_with_a_scrape_every_minute() -> None:
    panels = [panel for path in (CHART / "dashboards").glob("*.json") for panel in json.loads(path.read_text())["panels"]]
    for target in (target for panel in panels for target in panel.get("targets", [])):
        query = target["expr"]
        assert query.count("anabranch_") == query.count('{cluster=~"$cluster|", namespace="$namespace"'), query
        # Grafana makes the range at least four times this interval. Without one, it assumes 15 s.
        assert "$__rate_interval" not in query or target["interval"] == "1m", query


def test_the_pod_monitor_and_the_job_of_the_manual_select_one_port_of_every_component() -> None:
    blocks = re.findall(r"```yaml\n(.*?)```", (ROOT / "docs" / "operate" / "monitoring.md").read_text(), re.DOTALL)
    (job,) = (yaml.safe_load(block)["scrape_configs"][0] for block in blocks if "kubernetes_sd_configs" in block)
    (keep,) = (step for step in job["relabel_configs"] if step.get("action") == "keep")
    documents = with_values({"podMonitor": {"enabled": True}})
    (monitor,) = (it["spec"] for it in documents if it["kind"] == "PodMonitor")
    (endpoint,) = monitor["podMetricsEndpoints"]
    selector = {it["key"]: it["values"] for it in monitor["selector"]["matchExpressions"]}

    pods = [it["spec"]["template"] for it in documents if it["kind"] == "Deployment"]
    component = "app.kubernetes.io/component"
    # The operator creates the shard pods.
    assert {"shard", *(pod["metadata"]["labels"][component] for pod in pods)} == set(selector[component])
    for pod in pods:
        assert all(pod["metadata"]["labels"][key] in values for key, values in selector.items())
        assert [port["name"] for it in pod["spec"]["containers"] for port in it["ports"]].count(endpoint["port"]) == 1

    names = [*("label_" + re.sub(r"\W", "_", key) for key in selector), "container_port_name"]
    assert keep["source_labels"] == [f"__meta_kubernetes_pod_{name}" for name in names]
    assert all(re.fullmatch(keep["regex"], f"anabranch;{name};{endpoint['port']}") for name in selector[component])
    assert job["honor_labels"] and endpoint["honorLabels"]


def test_what_is_asked_for_is_what_processes_export() -> None:
    sources = [*(ROOT / "dataplane").rglob("*.rs"), *(ROOT / "operator" / "src").rglob("*.rs")]
    known = set(re.findall(r'"(anabranch_[a-z_]+)"', "".join(path.read_text() for path in sources)))
    dashboards = [json.dumps(json.loads(path.read_text())) for path in (CHART / "dashboards").glob("*.json")]
    asked = set(re.findall(r"(?<![a-z:_])anabranch_[a-z_]+", "".join([RULES.read_text(), *dashboards])))
    asked = {re.sub(r"_(bucket|sum|count)$", "", name) for name in asked}
    assert asked <= known, asked - known
