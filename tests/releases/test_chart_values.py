"""The values of the chart of the last release are still accepted, and have the same effect."""

import json
import os
import re
import shutil
import subprocess

import pytest
import yaml

from releases import interface

CHART = interface.ROOT / "charts" / "anabranch"
#: Values that 0.7.0 has removed, and a default that now keeps a longer restore window.
REMOVED_VALUES = {".prometheusRules.deprecatedAlerts = false", '.objectStore.restoreWindow = "24h"'}
#: Defaults that 0.7.0 has raised.
RAISED_DEFAULTS = re.compile(
    r"\.(gateway\.defaultReplicationFactor|pool\.minReplicas|(operator|worker)\.replicas|operator\.resources\.limits\.memory"
    r"|(operator|gateway|worker|pool)\.resources\.requests\.\w+) = "
)


@pytest.fixture(scope="module")
def render():
    setup = interface.ROOT / "tools" / "setup" / "helm.sh"
    helm = subprocess.run([setup], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()

    def render(chart, *arguments):
        command = [helm, "template", "anabranch", chart, "--namespace=kinesis", "--kube-version=1.36.0", *arguments]
        done = interface.run(*command, KUBECONFIG=os.devnull, HELM_CACHE_HOME=os.devnull)
        assert done.returncode == 0, done.stderr
        # Labels and the default image have the version of the chart.
        version = re.escape(yaml.safe_load((chart / "Chart.yaml").read_text())["appVersion"])
        text = re.sub(rf"(?<![\d.]){version}(?![\d.])", "VERSION", done.stdout)
        return {f"{it['kind']}/{it['metadata']['name']}": it for it in yaml.load_all(text, yaml.CSafeLoader) if it}

    return render


def leaves(path, value):
    """Each scalar with its path. Elements of lists are known by their names, not by their positions."""
    if isinstance(value, dict):
        return {leaf for key, member in value.items() for leaf in leaves(f"{path}.{key}", member)}
    if isinstance(value, list):
        names = (element.get("name", "") if isinstance(element, dict) else "" for element in value)
        return {leaf for name, element in zip(names, value, strict=True) for leaf in leaves(f"{path}[{name}]", element)}
    return {f"{path} = {json.dumps(value)}"}


def settings(objects):
    """Without dashboards, alerts and Prometheus' configuration: their texts are no effect of a value."""
    texts = ("PrometheusRule/anabranch.spec", "ConfigMap/anabranch-prometheus.data")
    found = {leaf for name, it in objects.items() for leaf in leaves(name, it)}
    return {leaf for leaf in found if not leaf.startswith(texts) and "checksum/" not in leaf and ".json = " not in leaf}


def cases(source):
    found = sorted((source / "tests" / "chart" / "cases").glob("*.yaml"))
    assert found
    return found


def test_every_value_exists_with_the_same_default(tmp_path):
    charts = (interface.LAST.unpack(tmp_path) / "charts" / "anabranch", CHART)
    released, today = (leaves("", yaml.safe_load((chart / "values.yaml").read_text())) for chart in charts)
    assert {it for it in released - today - REMOVED_VALUES if not RAISED_DEFAULTS.match(it)} == set()


def test_values_change_the_same_objects_in_the_same_way(render, tmp_path):
    source = interface.LAST.unpack(tmp_path)
    chart = source / "charts" / "anabranch"
    defaults = source / "tests" / "chart" / "cases" / "defaults.yaml"
    by_default = settings(render(chart, "--values", defaults))
    for case in cases(source):
        released = render(chart, "--values", case)
        # With the released defaults spelled out, as in a values file that began as a copy of values.yaml.
        today = render(CHART, "--values", chart / "values.yaml", "--values", case)
        assert set(released) - set(today) == set(), case.name
        added, removed = settings(released) - by_default, by_default - settings(released)
        assert added - settings(today) == set(), case.name
        assert removed & settings(today) == set(), case.name


def test_the_released_values_keep_tls_between_pods_on_or_off(render, tmp_path):
    chart = interface.LAST.unpack(tmp_path) / "charts" / "anabranch"
    had_tls = "INTERNAL_TLS" in json.dumps(render(chart))
    assert ("INTERNAL_TLS" in json.dumps(render(CHART, "--values", chart / "values.yaml"))) == had_tls
    assert "INTERNAL_TLS" in json.dumps(render(CHART))


def test_an_upgrade_can_reuse_the_values_of_the_release(render, tmp_path):
    """With `--reuse-values`, Helm replaces the chart's defaults by those of the installed chart."""
    source = interface.LAST.unpack(tmp_path)
    chart = shutil.copytree(CHART, tmp_path / "upgrade" / "anabranch")
    shutil.copy(source / "charts" / "anabranch" / "values.yaml", chart)
    for case in cases(source):
        assert set(render(source / "charts" / "anabranch", "--values", case)) <= set(render(chart, "--values", case)), case.name


def test_every_alert_and_recording_rule_is_available_under_its_name(render, tmp_path):
    def names(groups):
        return {rule.get("alert") or rule["record"] for group in groups for rule in group["rules"]}

    released = yaml.safe_load((interface.LAST.unpack(tmp_path) / "charts/anabranch/rules/anabranch.yaml").read_text())
    today = render(CHART, "--set=prometheusRules.enabled=true")
    assert names(released["groups"]) <= names(today["PrometheusRule/anabranch"]["spec"]["groups"])
