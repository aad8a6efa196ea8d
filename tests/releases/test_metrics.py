"""Dashboards and alerts that were written for the last release keep working."""

import re
import urllib.request
from pathlib import Path

import pytest

from harness.server import binary, free_port
from harness.service import Service
from reference import metrics
from releases import interface

#: Deprecated names that 0.7.0 has removed.
REMOVED_METRICS = {
    "anabranch_autoscaler_unanswered_total",
    "anabranch_autoscaler_wanted_shards",
    "anabranch_operator_installations",
    "anabranch_operator_leads",
    "anabranch_operator_rounds_total",
    "anabranch_retention_released_bytes_total",
    "anabranch_store_lazy_sets_total",
}
REMOVED_LABELS = {"pod_is"}


@pytest.fixture(scope="module")
def scraped():
    return interface.scrape()


def headers(text, kind):
    return dict(re.findall(rf"^# {kind} (\w+) (.*)$", text, re.MULTILINE))


def test_every_metric_is_registered_with_its_type_and_labels():
    today = interface.metric_families(interface.ROOT)

    def is_kept(name, family):
        labels = set(family["labels"]) - REMOVED_LABELS
        return name in today and today[name]["type"] == family["type"] and labels <= set(today[name]["labels"])

    lost = {name for name, family in interface.LAST.recorded("metrics").items() if not is_kept(name, family)}
    assert lost - REMOVED_METRICS == set()


def test_a_single_server_exports_every_series(scraped):
    lost = set(interface.LAST.recorded("series")["standalone"]) - set(interface.series(scraped))
    assert [series for series in lost if series.partition("{")[0] not in REMOVED_METRICS] == []


def test_the_reference_agrees_with_what_a_server_exports(scraped):
    described = {metric.name: metric for metric in metrics.find(interface.ROOT)}
    helps = headers(scraped, "HELP")
    assert "anabranch_store_async_sets_total" in helps
    for name, kind in headers(scraped, "TYPE").items():
        first = re.search(rf"^{name}(?:_count)?(\{{.*\}})? ", scraped, re.MULTILINE)
        labels = set(re.findall(r'(\w+)="', first[1] or ""))
        assert (kind, labels, helps[name]) == (described[name].type, set(described[name].labels), described[name].help)


def test_an_operator_on_standby_exports_that_it_does_not_lead(tmp_path):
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
