"""Flags and manifests accept the same spellings, and a doubtful value gets a message in plain words."""

from __future__ import annotations

import subprocess

from harness import kinesis as k
from harness.server import Server, binary

STREAM = """
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: orders}
spec:
  retention: 1d12h
  maxRecordSize: 2MiB
  shardLimits: {writeBytesPerSecond: 10M}
  resourcePolicy: {Statement: [{Effect: Deny, Principal: "*", Action: "kinesis:GetRecrods"}]}
"""
KEYS = """
- accessKeyId: WRITER
  secretAccessKey: eight characters
  allow: [{actions: ["kinesis:PutRecrod", "kinesis:*"], streams: ["*"]}]
"""


def run(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([binary(), *arguments], capture_output=True, text=True, timeout=60)


def test_a_server_reads_every_spelling_and_warns_of_doubtful_values(tmp_path):
    (tmp_path / "stream.yaml").write_text(STREAM)
    (tmp_path / "keys").write_text(KEYS)
    with Server("--manifests", str(tmp_path / "stream.yaml"), "--credentials", str(tmp_path / "keys"), anonymous=False) as server:
        kinesis = k.client(server, access_key="WRITER", secret_key="eight characters")
        summary = kinesis.describe_stream_summary(StreamName="orders")["StreamDescriptionSummary"]
        assert (summary["RetentionPeriodHours"], summary["MaxRecordSizeInKiB"]) == (36, 2048)
        for warning in ("action=kinesis:PutRecrod", "kinesis:GetRecrods matches no operation", "write `10MiB` or `10MB`"):
            assert warning in server.log()


def test_a_position_has_several_spellings(server, kinesis, make_stream):
    stream = make_stream()
    kinesis.put_record(StreamName=stream, PartitionKey="a", Data=b"first")
    tail = ["tail", stream, "--no-follow", "--endpoint-url", server.endpoint, "--from"]
    for position in ("TRIM_HORIZON", "TrimHorizon", "2020-01-31", "1h30m"):
        assert run(*tail, position).stdout == "first\n", position
    assert "add Z for UTC" in run(*tail, "2020-01-31 12:00").stderr


def test_the_credentials_file_of_a_client_is_explained(tmp_path):
    (tmp_path / "keys").write_text("[default]\naws_access_key_id = A\naws_secret_access_key = not-shown\n")
    listeners = ["--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"]
    error = run("standalone", *listeners, "--data-dir", str(tmp_path / "data"), "--credentials", str(tmp_path / "keys")).stderr
    assert "a server needs a YAML list" in error
    assert "not-shown" not in error
