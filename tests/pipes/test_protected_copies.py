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
    kinesis = create(server, "protected", "protected-copy", "protected-failed")
    kinesis.increase_stream_retention_period(StreamName="protected", RetentionPeriodHours=168)
    kinesis.increase_stream_retention_period(StreamName="protected-copy", RetentionPeriodHours=240)
    encrypt(kinesis, "protected")
    _, key = settings(kinesis, "protected")
    apply(server, manifests({"protected": {"to": {"stream": {"name": "protected-copy"}}, **dead_letters_to("protected-failed")}}))
    found = lambda: [settings(kinesis, name) for name in ("protected-copy", "protected-failed")]  # noqa: E731
    eventually(lambda: found() == [(240, key), (168, key)], what="the settings of the source", details=found)


def test_the_first_encrypted_record_is_not_copied_in_plain_text(server):
    kinesis = create(server, "encrypted-later", "encrypted-later-copy")
    apply(server, manifests({"encrypted-later": {"to": {"stream": {"name": "encrypted-later-copy"}}}}))
    put(kinesis, "encrypted-later", "plain")
    read_all(kinesis, "encrypted-later-copy", SHARD, at_least=1)
    encrypt(kinesis, "encrypted-later")
    put(kinesis, "encrypted-later", "secret")
    copies = read_all(kinesis, "encrypted-later-copy", SHARD, at_least=2)
    assert [(it["Data"], it.get("EncryptionType") == "KMS") for it in copies] == [(b"plain", False), (b"secret", True)]
