"""The manifests of a release, and the objects that it stored, are still valid and mean the same.

tests/chart gives the same manifests to a real API server.
"""

import re

import pytest
import yaml

from releases import interface

pytestmark = pytest.mark.parametrize("release", interface.RELEASES, ids=lambda release: release.name)

#: Rules and defaults that differ from those of a release, and why no manifest notices.
HARMLESS = {
    # A lower minimum of storage.size, which can be a number too.
    "isQuantity(string(self)) && quantity(string(self)).compareTo(quantity('0')) > 0",
    # Only the name of the variable is new.
    "[has(self.split), has(self.merge), has(self.uniform), has(self.boundaries)].exists_one(is_set, is_set)",
    # They restrict only fields that came with them: create, sns, webhook, onFailure.s3, apiKey, aws, upsert and indexDate.
    "has(self.source) || !has(self.to.stream) || !has(self.to.stream.create)",
    "self.parallelism == 1 || !(has(self.to.alertmanager) || has(self.to.stream) || has(self.to.s3) || "
    "has(self.to.postgresql) || has(self.to.opensearch) || has(self.to.iceberg) || has(self.to.redshift) || has(self.to.sns))",
    "!has(self.transform) || has(self.to.http) || has(self.to.alertmanager) || has(self.to.stream) || has(self.to.s3) || "
    "has(self.to.postgresql) || has(self.to.opensearch) || has(self.to.iceberg) || has(self.to.redshift) || "
    "has(self.to.webhook) || has(self.to.sns)",
    "has(self.stream) != has(self.s3)",
    "!(has(self.username) && has(self.apiKey)) && !(has(self.aws) && (has(self.username) || has(self.apiKey)))",
    "!(has(self.upsert) && has(self.indexDate))",
    # They came with these values of `decode`.
    "!has(self.decode) || self.decode != 'DynamoDB' || !has(self.to.opensearch) || !has(self.to.opensearch.upsert)",
    "!has(self.decode) || self.decode != 'Debezium' || has(self.to.postgresql) && has(self.to.postgresql.upsert) || "
    "has(self.to.opensearch) && has(self.to.opensearch.upsert)",
    # Releases without `source` require `stream`.
    "has(self.stream) != has(self.source)",
    # Text for people.
    "Manual: requested by this object",
}
#: Fields whose rules accept more spellings than those of a release. crds/rules.yaml has the earlier spellings and the bounds.
WIDER = (
    *(".retention", ".localRetention", ".visibilityTimeout", ".batch.window", ".retry.maxAge", ".resolveAfter"),
    *(".timeout", ".tumblingWindow", ".maxRecordSize", ".batch.size", "BytesPerSecond", "RecordsPerSecond", "CallsPerSecond"),
    *("Pipe.spec.from", "Queue.spec.startingPosition", "Queue.spec.startingPosition.timestamp"),
)
#: The beginnings of rules that reject a manifest which gave a wrong result.
CORRECTIONS = {
    # Each dead letter failed again, and made the next one.
    "!has(self.onFailure) || !has(self.onFailure.stream) || !has(self.stream) || self.onFailure.stream != self.stream",
    # Removing the line deleted the records that were older than a day.
    "has(self.retention) || !has(oldSelf.retention) || ",
}
#: Defaults that the readers of an object apply in place of the schema.
IMPLIED_DEFAULTS = {"DataStream.spec.retention": "24h", "Pipe.spec.from": "TrimHorizon"}
#: The grammar of Kubernetes' quantities. It replaces the rule `isQuantity`, which cannot read a field without a type.
QUANTITY = r"^[+-]?[0-9]*(\.[0-9]*)?([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$"
SAME = (
    "type",
    "format",
    "pattern",
    "x-kubernetes-list-type",
    "x-kubernetes-int-or-string",
    "x-kubernetes-preserve-unknown-fields",
)


def definitions(root):
    found = (yaml.safe_load(path.read_text())["spec"] for path in (root / "charts" / "anabranch" / "crds").glob("*.yaml"))
    return {definition["names"]["kind"]: definition for definition in found}


def restrictions(path, old, new):
    """How `new` accepts less than `old`, or gives an object another meaning."""
    if new is None:
        yield f"{path} is gone"
        return
    if old.get("type") == "string" and new.get("x-kubernetes-int-or-string"):
        new = {**new, "type": "string", "x-kubernetes-int-or-string": None}
    if old.get("type") == "string" and ".resources." in path and new.get("pattern") == QUANTITY and "type" not in new:
        new = {"type": "string", "maxLength": new["maxLength"]}
    became_pattern = "enum" in old and "pattern" in new
    if became_pattern and all(re.search(new["pattern"], it) and len(it) <= new["maxLength"] for it in old["enum"]):
        new = {key: value for key, value in new.items() if key not in ("pattern", "maxLength")}
    yield from (f"{path}: another {key}" for key in SAME if old.get(key) != new.get(key))
    # The default of an object repeats those of its fields.
    default = new.get("default", IMPLIED_DEFAULTS.get(path))
    if "properties" not in old and old.get("default", IMPLIED_DEFAULTS.get(path)) != default and str(default) not in HARMLESS:
        yield f"{path}: another default"
    if "enum" in new and not ("enum" in old and set(old["enum"]) <= set(new["enum"])):
        yield f"{path}: fewer values"
    yield from (f"{path}.{name} is now required" for name in set(new.get("required", ())) - set(old.get("required", ())))
    for key, bound in new.items():
        if key.startswith("max") and bound < old.get(key, float("inf")) or key.startswith("min") and bound > old.get(key, -1e99):
            yield f"{path}: a tighter {key}"
    rules = [{it["rule"] for it in schema.get("x-kubernetes-validations", ())} for schema in (old, new)]
    # A rule for objects that have a new field applies to no released manifest.
    guards = tuple(f"!has(self.{name}) || " for name in set(new.get("properties", ())) - set(old.get("properties", ())))
    added = set() if path.endswith(WIDER) else rules[1] - rules[0] - HARMLESS
    yield from (f"{path}: the new rule {rule}" for rule in added if not rule.startswith((*guards, *CORRECTIONS)))
    for name, field in old.get("properties", {}).items():
        yield from restrictions(f"{path}.{name}", field, new.get("properties", {}).get(name))
    for key in ("items", "additionalProperties"):
        if isinstance(old.get(key), dict):
            yield from restrictions(f"{path}[]", old[key], new.get(key))


def test_the_crds_accept_every_field_and_value_with_the_same_defaults(release, tmp_path):
    today, found = definitions(interface.ROOT), []
    released = definitions(release.unpack(tmp_path))
    assert "DataStream" in released
    for kind, definition in released.items():
        assert today[kind]["names"] == definition["names"]
        versions = {version["name"]: version for version in today[kind]["versions"] if version["served"]}
        for old in definition["versions"]:
            new = versions[old["name"]]
            assert new.get("subresources") == old.get("subresources")
            assert all(field in new["selectableFields"] for field in old.get("selectableFields", ()))
            found += restrictions(kind, old["schema"]["openAPIV3Schema"], new["schema"]["openAPIV3Schema"])
    assert found == []


def test_a_single_server_makes_the_same_streams_from_the_manifests(release, tmp_path):
    today = interface.streams_of_manifests(release.unpack(tmp_path))
    released = release.recorded("streams")
    assert released
    assert {name: {key: today[name].get(key) for key in summary} for name, summary in released.items()} == released
