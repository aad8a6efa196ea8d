"""A target stream and a dead-letter stream get the encryption and the retention of their source."""

from __future__ import annotations

from pipes.stand_ins import dead_letters_to, manifests, put
from pipes.test_catalog import apply, create
from pipes.test_encryption import encrypt
from pipes.test_formats import SHARD

from harness.kinesis import eventually, read_all


def settings(kinesis, stream: str) -> tuple[int, str | None]:
    summary = kinesis.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]
    return summary["RetentionPeriodHours"], summary.get("KeyId")


def test_a_short_retention_is_raised_and_a_long_one_stays(server):
    kinesis = create(server, "guarded", "guarded-copy", "guarded-failed")
    kinesis.increase_stream_retention_period(StreamName="guarded", RetentionPeriodHours=168)
    kinesis.increase_stream_retention_period(StreamName="guarded-copy", RetentionPeriodHours=240)
    encrypt(kinesis, "guarded")
    _, key = settings(kinesis, "guarded")
    apply(server, manifests({"guarded": {"to": {"stream": {"name": "guarded-copy"}}, **dead_letters_to("guarded-failed")}}))
    found = lambda: [settings(kinesis, name) for name in ("guarded-copy", "guarded-failed")]  # noqa: E731
    eventually(lambda: found() == [(240, key), (168, key)], what="the settings of the source", details=found)


def test_the_first_encrypted_record_is_not_copied_in_plain_text(server):
    kinesis = create(server, "later", "later-copy")
    apply(server, manifests({"later": {"to": {"stream": {"name": "later-copy"}}}}))
    put(kinesis, "later", "plain")
    read_all(kinesis, "later-copy", SHARD, at_least=1)
    encrypt(kinesis, "later")
    put(kinesis, "later", "secret")
    copies = read_all(kinesis, "later-copy", SHARD, at_least=2)
    assert [(it["Data"], it.get("EncryptionType") == "KMS") for it in copies] == [(b"plain", False), (b"secret", True)]
