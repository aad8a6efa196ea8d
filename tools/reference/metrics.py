"""The page of the metrics, from the Rust sources that register them.

A scrape would not do: a family without series is not exported, and most of the operator's need a cluster.
tests/releases compares what this module finds with the scrape of a server.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from reference.markdown import SourceError, code, codes, document, table

#: Which processes export the metrics of a source. The first prefix that matches counts.
PROCESSES = {
    "dataplane/storage/backup/": "operator, standalone",
    "dataplane/storage/bucket/": "operator, shard pod, standalone",
    "dataplane/control/catalog/": "operator, standalone",
    "dataplane/control/catalog-kube/": "gateway, operator, shard pod, worker",
    "dataplane/services/consumers/": "operator, standalone",
    "dataplane/api/gateway/": "gateway, standalone",
    "dataplane/runtime/net/src/certificate_metrics.rs": "gateway, shard pod, standalone",
    "dataplane/runtime/net/src/grpc/zones.rs": "gateway, shard pod",
    "dataplane/runtime/net/": "shard pod",
    "dataplane/services/queues/": "operator, standalone",
    "dataplane/storage/shard/": "shard pod, standalone",
    "dataplane/server/src/pipes/metrics.rs": "worker, standalone",
    "dataplane/server/src/shards/clock.rs": "shard pod, standalone",
    "dataplane/services/state/": "shard pod, standalone",
    "operator/": "operator",
}
#: The operator adds the label `namespace` to the metrics of these sources.
BY_NAMESPACE = (
    "dataplane/control/catalog/",
    "operator/src/autoscaling/",
    "operator/src/health/",
    "operator/src/metrics.rs",
    "operator/src/pools/",
)
#: Their collector builds each series by hand.
CLIENT_METRICS = {"anabranch_cloudwatch_metric": "summary", "anabranch_cloudwatch_metric_max": "gauge"}

DECLARATION = re.compile(
    r'(?:let (?P<variable>\w+) = )?(?P<callee>[\w:!]+)\(\s*"(?P<name>anabranch_\w+)",\s*"(?P<help>[^"]* [^"]*)"'
)
#: A macro such as `register_int_gauge_vec_with_registry!`, or a call such as `IntGaugeVec::new`.
CONSTRUCTOR = re.compile(
    r"\b(?:register_)?(?:int_?|pulling)?(?P<type>counter|gauge|histogram)(?P<has_labels>_?vec)?"
    r"(?:_with_registry!|::new|::with_opts)\(",
    re.IGNORECASE,
)
LABELS = re.compile(r'&\[((?:\s*"\w+",?)+)\s*\]|,\s+(labels)[,)]')
HEADER = ("Metric", "Type", "Labels", "Process", "Description")
INTRODUCTION = """\
Every process serves its metrics at `/metrics` of its admin port. [Monitoring](../operate/monitoring.md) describes dashboards
and alerts. A metric with labels appears with its first series. In the operator, the metrics of consumers and queues have the
label `namespace` too. In a single server, those of the autoscaler do not have it."""


@dataclass(frozen=True)
class Metric:
    name: str
    type: str
    labels: tuple[str, ...]
    help: str
    #: Path of the file that registers it.
    source: str


def page(root: Path) -> str:
    metrics = find(root)
    blocks = [INTRODUCTION]
    for area in sorted({_area(metric) for metric in metrics}):
        members = [metric for metric in metrics if _area(metric) == area]
        processes = {_processes(metric) for metric in members}
        common = processes.pop() if len(processes) == 1 else ""
        rows = [(code(it.name), it.type, codes(it.labels), "" if common else _processes(it), it.help) for it in members]
        blocks += [f"## `{area}_*`", f"Process: {common}." if common else "", table(HEADER, rows)]
    return document("Metric reference", "the Rust sources", blocks)


def find(root: Path) -> list[Metric]:
    """All metrics of the sources below `root`, by name."""
    found: dict[str, Metric] = {}
    mentioned: set[str] = set()
    for path in sorted([*root.glob("dataplane/**/src/**/*.rs"), *root.glob("operator/src/**/*.rs")]):
        source = path.relative_to(root).as_posix()
        if not source.endswith("_test.rs"):
            text = path.read_text(encoding="utf-8").split("#[cfg(test)]\nmod tests {")[0]
            found |= {metric.name: metric for metric in _declared(source, text)}
            mentioned |= set(re.findall(r'"(anabranch_[a-z]+_[a-z_]+)"', text))
    if unknown := mentioned - set(found):
        raise SourceError(f"cannot find where these metrics are created: {', '.join(sorted(unknown))}")
    return sorted(found.values(), key=lambda metric: metric.name)


def _declared(source: str, text: str) -> Iterator[Metric]:
    for name, kind in CLIENT_METRICS.items():
        if client := re.search(rf'NAME: &str = "{name}";\s*const \w*HELP: &str =\s*"([^"]+)"', text):
            yield Metric(name, kind, ("cloudwatch_namespace", "metric", "unit"), client[1], source)
    for declaration in DECLARATION.finditer(text):
        constructor = _constructor(text, declaration)
        if not constructor:
            raise SourceError(f"{source}: cannot find the type of {declaration['name']}")
        labels = _labels(text, constructor) if constructor["has_labels"] else []
        if source.startswith(BY_NAMESPACE) and "namespace" not in labels:
            labels.insert(0, "namespace")
        yield Metric(declaration["name"], constructor["type"].lower(), tuple(labels), declaration["help"], source)


def _constructor(text: str, declaration: re.Match[str]) -> re.Match[str] | None:
    """The call that creates the metric of a declaration."""
    callee, start = declaration["callee"], declaration.start("callee")
    if not callee.endswith("Opts::new"):
        # The constructor itself, or a closure that calls it.
        position = text.rfind(f"let {callee} =", 0, start) if callee.isidentifier() else start
        return CONSTRUCTOR.search(text, position) if position >= 0 else None
    for call in CONSTRUCTOR.finditer(text):
        if declaration["variable"]:
            is_argument = call.start() > start and bool(re.match(rf"\s*{declaration['variable']}\b", text[call.end() :]))
        else:
            is_argument = call.end() <= start and not text[call.end() : start].strip()
        if is_argument:
            return call
    return None


def _labels(text: str, constructor: re.Match[str]) -> list[str]:
    labels = LABELS.search(text, constructor.end())
    if labels and labels[2]:
        labels = LABELS.search(text, text.rindex("let labels = ", 0, constructor.start()))
    if not labels:
        raise SourceError(f"cannot find the labels of {constructor[0]}")
    return re.findall(r"\w+", labels[1])


def _area(metric: Metric) -> str:
    return "_".join(metric.name.split("_")[:2])


def _processes(metric: Metric) -> str:
    for prefix, processes in PROCESSES.items():
        if metric.source.startswith(prefix):
            return processes
    raise SourceError(f"add {metric.source} to PROCESSES in {__name__}")
