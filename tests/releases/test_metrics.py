"""Dashboards and alerts that were written for a release keep working."""

import re
import urllib.request
from pathlib import Path

import pytest

from harness.server import binary, free_port
from harness.service import Service
from reference import metrics
from releases import interface

each_release = pytest.mark.parametrize("release", interface.releases(), ids=lambda release: release.name)


@pytest.fixture(scope="module")
def scraped():
    return interface.scrape()


def headers(text, kind):
    return dict(re.findall(rf"^# {kind} (\w+) (.*)$", text, re.MULTILINE))


@each_release
def test_every_metric_is_registered_with_its_type_and_labels(release):
    today = interface.metric_families(interface.ROOT)
    lost = [
        name
        for name, family in release.recorded("metrics").items()
        if name not in today or today[name]["type"] != family["type"] or not set(family["labels"]) <= set(today[name]["labels"])
    ]
    assert lost == []


@each_release
def test_a_single_server_exports_every_series(release, scraped):
    assert set(release.recorded("series")["standalone"]) - set(interface.series(scraped)) == set()


def test_the_reference_agrees_with_what_a_server_exports(scraped):
    described = {metric.name: metric for metric in metrics.find(interface.ROOT)}
    helps = headers(scraped, "HELP")
    assert "anabranch_store_lazy_sets_total" in helps
    for name, kind in headers(scraped, "TYPE").items():
        first = re.search(rf"^{name}(?:_count)?(\{{.*\}})? ", scraped, re.MULTILINE)
        labels = set(re.findall(r'(\w+)="', first[1] or ""))
        assert (kind, labels, helps[name]) == (described[name].type, set(described[name].labels), described[name].help)


def test_an_operator_on_standby_exports_both_names_of_its_leadership(tmp_path):
    port, closed = free_port(), free_port()
    (tmp_path / "kubeconfig").write_text(
        f"{{current-context: a, clusters: [{{name: a, cluster: {{server: 'http://127.0.0.1:{closed}'}}}}],"
        " users: [{name: a, user: {}}], contexts: [{name: a, context: {cluster: a, user: a}}]}"
    )
    command = [Path(binary()).with_name("anabranch-operator"), "--namespace", "shop", "--admin-listen", f"127.0.0.1:{port}"]
    command += ["--shard-image", "anabranch"]
    with Service(command, port=port, env={"KUBECONFIG": str(tmp_path / "kubeconfig")}) as operator:
        text = urllib.request.urlopen(f"{operator.endpoint}/metrics", timeout=60).read().decode()
    assert 'anabranch_operator_is_leader{namespace="shop"} 0\n' in text
    assert 'anabranch_operator_leads{namespace="shop"} 0\n' in text
    assert headers(text, "HELP")["anabranch_operator_leads"] == "Deprecated: use anabranch_operator_is_leader"
