"""A server and its data directory are lost, and the bucket alone brings everything back."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import re
import shutil
import subprocess
import time
from pathlib import Path
from pipes.stand_ins import StandIn, manifests

import pytest

from backup.sites import FIRST, STREAM, create, follow, on_both, put, read
from harness import credentials
from harness import kinesis as k
from harness.load import Journal, Load, verify
from harness.server import Server, binary

MANUAL = Path(__file__).parents[2] / "docs/operate"
# In the order in which a user runs their commands.
SECTIONS = [
    ("bucket.md", "Create a recovery key"),
    ("bucket.md", "Set up a single server"),
    ("backup.md", "Check the backup"),
    ("backup.md", "Try a restore"),
    ("recovery.md", "Restore a single server from the bucket"),
]
# Enough for a chunk.
LARGE = [os.urandom(500_000) for _ in range(20)]


def recovery_key(site, name="recovery-key"):
    path = site.scratch / name
    path.write_bytes(base64.b64encode(os.urandom(32)) + b"\n")
    return "--recovery-key", str(path)


@pytest.mark.core
@on_both
def test_a_kill_under_load_and_during_reshards_loses_nothing_before_the_last_point(site):
    kinesis, journal = site.start(shards=2), Journal()
    for target in (4, 3):
        load = Load(site.server, STREAM, journal, producers=2, size=2000).start().wait_acked(500)
        kinesis.update_shard_count(StreamName=STREAM, TargetShardCount=target, ScalingType="UNIFORM_SCALING")
        with journal.lock:
            safe = set(journal.acked)
        site.back_up()
        k.wait_active(kinesis, STREAM)
        kinesis.update_shard_count(StreamName=STREAM, TargetShardCount=target + 2, ScalingType="UNIFORM_SCALING")
        load.wait_acked(100)
        site.lose_server()
        load.stop()
        issued = dict(journal.acked)
        journal.in_doubt |= issued.keys() - safe
        journal.acked = {name: issued[name] for name in safe}

        kinesis = site.recover()
        verify(site.server, STREAM, journal, size=2000)
        k.assert_tiles(k.open_shards(kinesis, STREAM))
        assert not {it["ShardId"] for it in k.open_shards(kinesis, STREAM)} & {it.shard for it in issued.values()}
    site.back_up()
    site.run("backup", "verify", site.url)


@pytest.mark.core
@on_both
def test_records_in_chunks_and_tails_return_with_their_numbers_and_settings(site):
    kinesis = site.start()
    arn = k.stream_arn(STREAM)
    kinesis.add_tags_to_stream(StreamName=STREAM, Tags={"team": "shop"})
    kinesis.increase_stream_retention_period(StreamName=STREAM, RetentionPeriodHours=48)
    consumer = kinesis.register_stream_consumer(StreamARN=arn, ConsumerName="billing")["Consumer"]["ConsumerARN"]
    for data in LARGE:
        put(kinesis, data)
    site.back_up()
    number = put(kinesis, b"small")
    before = k.read_all(kinesis, STREAM, FIRST)
    # A clean stop writes a last point.
    assert site.server.stop() == 0
    site.lose_server()

    kinesis = site.recover()
    assert k.read_all(kinesis, STREAM, FIRST) == before
    assert kinesis.list_tags_for_stream(StreamName=STREAM)["Tags"] == [{"Key": "team", "Value": "shop"}]
    assert kinesis.describe_stream_summary(StreamName=STREAM)["StreamDescriptionSummary"]["RetentionPeriodHours"] == 48
    assert [it["ConsumerARN"] for it in kinesis.list_stream_consumers(StreamARN=arn)["Consumers"]] == [consumer]
    assert int(put(kinesis, b"new")) > int(number)
    site.server.restart()
    at_small = k.iterator(kinesis, STREAM, kind="AT_SEQUENCE_NUMBER", StartingSequenceNumber=number)
    assert follow(kinesis, at_small) == [b"small", b"new"]


@pytest.mark.core
def test_a_restore_to_a_time_hides_the_later_records_and_rejects_their_checkpoints(site):
    kinesis = site.start()
    kept = put(kinesis, b"kept")
    point = site.back_up()["time"]
    lost = put(kinesis, *[b"lost"] * 50)
    # The closed shard gets a chunk, which reaches beyond the point.
    kinesis.split_shard(StreamName=STREAM, ShardToSplit=FIRST, NewStartingHashKey="9")
    k.eventually(lambda: site.objects("shards"), what="a chunk")
    site.back_up()
    site.lose_server()

    kinesis = site.recover("--to", point)
    put(kinesis, *[b"new"] * 80)
    after = lambda number: k.iterator(kinesis, STREAM, kind="AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=number)  # noqa: E731
    assert follow(kinesis, after(kept)) == [b"new"] * 80
    with k.refused("InvalidArgumentException", contains="the shard has no such record"):
        after(lost)
    with k.refused("InvalidArgumentException", contains="restored from an earlier backup"):
        k.iterator(kinesis, STREAM, "shardId-000000000001")

    # Generations share the prefix, and a second restore does not bring the lost part back.
    site.back_up()
    site.lose_server()
    assert read(site.recover()) == [b"kept", *[b"new"] * 80]
    assert "the oldest restore point" in site.restore("--to", "2001-01-01T00:00:00Z", code=1)[1].stderr


@pytest.mark.core
def test_lease_tables_and_a_pipe_continue_at_their_positions(site):
    key = recovery_key(site)
    kinesis = site.start(*key)
    tables = k.client(site.server, "dynamodb")
    schema = {
        "KeySchema": [{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "leaseKey", "AttributeType": "S"}],
    }
    tables.create_table(TableName="app", BillingMode="PAY_PER_REQUEST", **schema)
    with contextlib.closing(StandIn(lambda _: (200, {}, ""))) as target:
        seen = lambda: [it.json() for it in target.requests]  # noqa: E731
        pipe = {"to": {"webhook": {"urlFrom": {"name": "hook", "key": "url"}}}}
        (site.scratch / "pipe.yaml").write_text(manifests({STREAM: pipe}, hook={"url": f"{target.url}/hidden"}))
        connection = ("--endpoint-url", site.server.endpoint, "--data-dir", site.server.data_dir)
        site.run("pipe", "apply", "-f", site.scratch / "pipe.yaml", *connection)
        lease = {"leaseKey": {"S": FIRST}, "checkpoint": {"S": put(kinesis, b"1")}}
        tables.put_item(TableName="app", Item=lease)
        k.eventually(lambda: seen() == [1], what="the first record")
        assert site.server.stop() == 0
        site.lose_server()

        for number in (2, 3):
            kinesis = site.recover(*key, server_flags=key)
            assert k.client(site.server, "dynamodb").scan(TableName="app")["Items"] == [lease]
            put(kinesis, str(number).encode())
            k.eventually(lambda: number in seen(), what="the new record")  # noqa: B023
            assert site.server.stop() == 0
        assert seen() == [1, 2, 3]

        # A drill delivers nothing.
        put(site.recover("--read-only", *key), b"4")
        time.sleep(1)
        assert seen() == [1, 2, 3]
    assert "the Secret hook" in site.restore("--dry-run", "--allow-missing", code=3)[1].stdout


@pytest.mark.core
def test_an_encrypted_stream_stays_encrypted_and_needs_its_keys(site):
    key = recovery_key(site)
    kinesis = site.start(*key)
    kinesis.start_stream_encryption(StreamName=STREAM, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    k.wait_active(kinesis, STREAM)
    secret = os.urandom(64)
    put(kinesis, secret)
    site.back_up()
    key_file = shutil.copy(site.server.data_dir / "encryption-keys.yaml", site.scratch / "keys.yaml")
    site.lose_server()
    assert not any(secret in it.read_bytes() for it in site.objects())

    assert "--encryption-keys" in site.restore(code=1)[1].stderr
    assert "another recovery key" in site.restore(*recovery_key(site, "wrong"), code=1)[1].stderr
    assert len(site.objects("owners")) == 1
    for flags in (("--read-only", "--encryption-keys", key_file), key):
        (record,) = k.read_all(site.recover(*flags, server_flags=key), STREAM, FIRST)
        assert (record["Data"], record["EncryptionType"]) == (secret, "KMS")


@pytest.mark.parametrize("has_limits", [False, True])
def test_a_stream_that_was_encrypted_needs_its_keys_too(site, has_limits):
    """The restored server would back up a new key file, and the old one would leave the bucket."""
    key = recovery_key(site)
    site.new_server(*key).limits = has_limits
    kinesis = k.client(site.server.start())
    create(kinesis, STREAM)
    for change in (kinesis.start_stream_encryption, kinesis.stop_stream_encryption):
        change(StreamName=STREAM, EncryptionType="KMS", KeyId="alias/aws/kinesis")
        k.wait_active(kinesis, STREAM)
        put(kinesis, b"record")
    assert site.server.stop() == 0
    assert "add --recovery-key" in site.restore(code=1)[1].stderr

    assert read(site.recover(*key, server_flags=key)) == [b"record"] * 2
    assert site.server.stop() == 0
    directory = site.server.data_dir
    assert site.new_server("--encryption-keys", str(directory / "encryption-keys.yaml"), data_dir=directory).start().stop() == 0
    assert "no recovery key any more" in site.server.log()
    assert "written without a recovery key" in site.restore(*key, code=1)[1].stderr


def test_access_keys_return_only_with_the_recovery_key(site):
    key, users = recovery_key(site), credentials.write(site.scratch / "users.yaml")
    server = site.new_server("--credentials", str(users), *key)
    server.anonymous = False
    assert server.start().stop() == 0
    assert not (site.restore("--read-only")[0] / "credentials.yaml").exists()
    restored = site.restore(*key)[0] / "credentials.yaml"
    assert (restored.read_text(), restored.stat().st_mode & 0o777) == (users.read_text(), 0o600)


def test_a_drill_and_a_dry_run_leave_the_bucket_and_its_owner_alone(site):
    kinesis = site.start()
    create(kinesis, "other")
    put(kinesis, b"order")
    put(kinesis, b"other", stream="other")
    owner = site.server
    assert owner.stop() == 0
    before = site.objects()

    target, done = site.restore("--dry-run", "-o", "json")
    assert [(it["name"], it["records"]) for it in json.loads(done.stdout)["streams"]] == [(STREAM, 1), ("other", 1)]
    assert not target.exists()
    drill = site.recover("--stream", STREAM)
    put(drill, b"drill")
    assert drill.list_streams()["StreamNames"] == [STREAM]
    site.server.restart()
    assert read(drill) == [b"order", b"drill"]
    assert "is not backed up" in site.run("status", STREAM, "--endpoint-url", site.server.endpoint).stdout
    assert site.server.stop() == 0
    assert "has no stream missing" in site.restore("--stream", "missing", code=1)[1].stderr
    assert site.objects() == before

    owner.start()
    site.back_up()


@pytest.mark.core
def test_a_restore_leaves_an_idle_server_its_bucket_and_needs_no_flag_after_its_loss(site):
    kinesis = site.start()
    site.back_up()
    target = site.scratch / "restored"
    restore = ("restore", site.url, "--data-dir", target)
    error = site.run(*restore, code=1).stderr
    assert f"{site.server.data_dir} still writes" in error and "--read-only" in error and "--take-over" in error
    assert not target.exists() and len(site.objects("owners")) == 1 and not site.objects("holds")

    put(kinesis, b"later")
    site.back_up()
    site.lose_server()
    site.run(*restore)
    assert read(k.client(site.new_server(data_dir=target).start())) == [b"later"]


def test_a_restore_does_not_wait_for_a_server_whose_points_are_rare(site):
    server = site.new_server()
    server.extra_args[server.extra_args.index("--backup-interval") + 1] = "1h"
    server.start()
    k.eventually(lambda: site.objects("points"), what="the only point")
    error = site.run("restore", site.url, "--data-dir", site.scratch / "restored", code=1).stderr
    assert "more seconds to tell whether it has stopped" in error and "--take-over" in error


@pytest.mark.parametrize("point", ["restore-after-claim", "store-commit-before-sync", "restore-while-moving"])
def test_a_restore_that_crashed_can_be_repeated(site, point):
    put(site.start(), b"kept")
    assert site.server.stop() == 0
    target = site.scratch / "restored"
    command = [binary(), "restore", site.url, "--data-dir", str(target), "--take-over"]
    env = {**os.environ, "ANABRANCH_FAILPOINTS": "1", "FAILPOINTS": f"{point}=return(abort)"}
    crashed = subprocess.run(command, capture_output=True, timeout=60, env=env)
    assert crashed.returncode < 0, crashed.stderr
    with pytest.raises(RuntimeError, match="has not finished"):
        site.new_server(data_dir=target).start()
    site.run(*command[1:])
    assert "is not empty" in site.run(*command[1:], code=1).stderr
    with pytest.raises(RuntimeError, match="--object-store"), Server(data_dir=target):
        pass
    assert read(k.client(site.server.start())) == [b"kept"]


def commands_of(page: str, heading: str) -> list[str]:
    section = (MANUAL / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"(?m)^\$ (.*)$", section)


def test_the_commands_of_the_manual(tmp_path, minio):
    commands = [command for page, heading in SECTIONS for command in commands_of(page, heading)]
    env = {**os.environ, **minio.env(), "PATH": f"{Path(binary()).parent}:{os.environ['PATH']}"}
    started = []
    with contextlib.ExitStack() as servers:
        for command in commands:
            if "--dry-run" in command:
                assert started[0].stop() == 0
            if not command.startswith("anabranch standalone"):
                subprocess.run(["bash", "-ec", command], cwd=tmp_path, env=env, check=True, timeout=90)
                continue
            words = [str(tmp_path / it) if it == "recovery-key" else it for it in command.split()[2:]]
            flags = dict(zip(words[::2], words[1::2], strict=True))
            del flags["--credentials"]
            directory = tmp_path / flags.pop("--data-dir")
            arguments = [word for flag in flags.items() for word in flag]
            server = servers.enter_context(Server(*arguments, "--backup-interval", "200ms", data_dir=directory, env=minio.env()))
            if not started:
                create(k.client(server), STREAM)
                put(k.client(server), b"order")
            assert read(k.client(server)) == [b"order"]
            started.append(server)
    assert len(started) == 3


@pytest.mark.parametrize("has_key", [False, True])
def test_a_pipe_with_a_credential_needs_the_recovery_key_and_keeps_its_position_without(site, has_key):
    key = recovery_key(site)
    kinesis = site.start(*key)
    with contextlib.closing(StandIn(lambda _: (200, {}, ""))) as target:
        seen = lambda: [it.json() for it in target.requests]  # noqa: E731
        pipe = {"to": {"webhook": {"url": target.url, "headers": [{"name": "Authorization", "value": "Bearer hidden"}]}}}
        (site.scratch / "pipe.yaml").write_text(manifests({STREAM: pipe}))

        def apply():
            connection = ("--endpoint-url", site.server.endpoint, "--data-dir", site.server.data_dir)
            site.run("pipe", "apply", "-f", site.scratch / "pipe.yaml", *connection)

        apply()
        put(kinesis, b"1")
        k.eventually(lambda: seen() == [1], what="the first record")
        assert site.server.stop() == 0

        data, done = site.restore(*key) if has_key else site.restore("--allow-missing", code=3)
        assert (f"apply the pipes {STREAM} again" in done.stdout) != has_key
        put(k.client(site.new_server(data_dir=data).start()), b"2")
        if not has_key:
            # It has another UID now, as each pipe of a restored cluster has.
            apply()
        k.eventually(lambda: 2 in seen(), what="the new record")
        assert seen() == [1, 2]
