"""The status says when a restore would lack keys."""

from __future__ import annotations

import base64
import json
import os
import re
import subprocess
from typing import Any

import pytest
from botocore.exceptions import ClientError

from backup.sites import FIRST, STREAM, Site, put, read
from backup.test_failures import close_first_shard
from backup.test_restore import recovery_key
from backup.test_status import overview
from harness import credentials
from harness import kinesis as k
from harness.server import Server, binary

KEY = {"StreamName": STREAM, "EncryptionType": "KMS", "KeyId": "alias/aws/kinesis"}
DROPPED = "no recovery key any more"
NEVER = f"lack the encryption keys of the stream {STREAM}"
MISSING = f"of records that the stream {STREAM} has in the bucket"


def unsaved(site: Site) -> str | None:
    """What `anabranch backup status` says about a new point."""
    site.back_up()
    found: str | None = json.loads(site.run("backup", "status", site.url, "-o", "json").stdout)["unsavedSecrets"]
    return found


def is_good(site: Site) -> bool:
    """Whether `anabranch backup status` accepts a new point."""
    site.back_up()
    command = [binary(), "backup", "status", site.url]
    return subprocess.run(command, capture_output=True, timeout=60, check=False).returncode == 0


def restart(site: Site, *flags: str) -> None:
    assert site.server.stop() == 0
    site.new_server(*flags, data_dir=site.server.data_dir).start()


def key_file(site: Site) -> tuple[str, str]:
    (path := site.scratch / "keys.yaml").write_text(f"default: {base64.b64encode(os.urandom(32)).decode()}")
    return "--encryption-keys", str(path)


def put_encrypted(kinesis: Any) -> None:
    kinesis.start_stream_encryption(**KEY)
    k.wait_active(kinesis, STREAM)
    put(kinesis, b"secret")


def test_a_dropped_recovery_key_is_a_warning_until_it_is_back_or_its_points_are_gone(site: Site) -> None:
    key = recovery_key(site)
    site.start(*key)
    assert unsaved(site) is None
    for _ in range(2):
        restart(site)
        assert DROPPED in str(unsaved(site)) and DROPPED in overview(site)
    assert f"warning: there is {DROPPED}" in site.run("backup", "status", site.url).stdout

    restart(site, *key)
    assert unsaved(site) is None and "recovery key" not in overview(site)

    site.lose_server()
    site.recover(*key)
    assert DROPPED in str(unsaved(site))
    restart(site, "--restore-window", "1s")
    k.eventually(lambda: unsaved(site) is None, what="the end of the warning")


def test_a_key_that_only_the_data_directory_has_encrypts_nothing_in_the_bucket(site: Site) -> None:
    kinesis = site.start()
    with k.refused("KMSInvalidStateException"):
        kinesis.start_stream_encryption(**KEY)
    document = {"apiVersion": "anabranch.dev/v1alpha1", "kind": "DataStream", "metadata": {"name": "new"}}
    (file := site.scratch / "new.json").write_text(json.dumps(document | {"spec": {"encryption": {"keyId": "alias/new"}}}))
    assert "--recovery-key" in site.run("apply", "-f", file, "--endpoint-url", site.server.endpoint, code=1).stderr

    restart(site, *recovery_key(site))
    put_encrypted(k.client(site.server))
    with pytest.raises(RuntimeError, match=f"{STREAM} has encrypted records.*--recovery-key"):
        restart(site)
    assert "a restore needs the recovery key" in site.run("backup", "verify", site.url).stdout


def test_without_a_recovery_key_only_encrypted_records_are_a_warning(site: Site) -> None:
    own_keys = key_file(site)
    kinesis = site.start(*own_keys)
    put(kinesis, b"plain")
    assert unsaved(site) is None and "warning" not in overview(site)

    put_encrypted(kinesis)
    assert NEVER in str(unsaved(site)) and NEVER in overview(site)

    kinesis.stop_stream_encryption(**KEY)
    restart(site, *own_keys)
    assert NEVER in str(unsaved(site)) and NEVER in overview(site)
    assert "has encrypted records" in site.restore("--read-only", code=1)[1].stderr
    assert "a restore needs your copy of the key file" in site.run("backup", "verify", site.url).stdout
    assert " ".join(own_keys) in site.restore(*own_keys)[1].stderr


def test_a_missing_key_of_records_in_the_bucket_is_reported_until_it_is_back(site: Site) -> None:
    old, new = (base64.b64encode(os.urandom(32)).decode() for _ in range(2))
    keys = site.scratch / "keys.yaml"
    keys.write_text(f"default: {old}")
    flags = ("--encryption-keys", str(keys), *recovery_key(site))
    put_encrypted(site.start(*flags))
    site.back_up()
    site.lose_server()

    keys.write_text(f"default: {new}")
    target, _ = site.restore("--allow-missing", code=3)
    kinesis = k.client(site.new_server(*flags, data_dir=target).start())
    k.eventually(lambda: MISSING in overview(site), what="the missing key, without a read")

    keys.write_text(f"default: {new}\nretired: [{old}]")
    k.eventually(lambda: "lacks" not in overview(site), what="the end of the warning")
    assert read(kinesis) == [b"secret"]

    keys.write_text(f"default: {new}")
    k.eventually(lambda: MISSING in overview(site), what="the removed key")
    with pytest.raises(ClientError):
        kinesis.get_records(ShardIterator=k.iterator(kinesis, STREAM, FIRST))
    assert "the key file lacks their key" in overview(site)


@pytest.mark.parametrize("bad", ["", "retired: ["])
def test_a_bad_edit_of_a_key_file_does_not_reach_the_backup(site: Site, bad: str) -> None:
    keys = site.scratch / "keys.yaml"
    text = f"default: {base64.b64encode(os.urandom(32)).decode()}"
    keys.write_text(text)
    recovery = recovery_key(site)
    put_encrypted(site.start("--encryption-keys", str(keys), *recovery))
    keys.write_text(bad)
    site.back_up()
    site.lose_server()
    assert read(site.recover(*recovery, server_flags=recovery)) == [b"secret"]
    assert (site.server.data_dir / "encryption-keys.yaml").read_text() == text


def test_a_backup_whose_records_need_a_removed_key_is_not_called_good(site: Site) -> None:
    old, new = (base64.b64encode(os.urandom(32)).decode() for _ in range(2))
    keys = site.scratch / "keys.yaml"
    keys.write_text(f"default: {old}")
    recovery = recovery_key(site)
    kinesis = site.start("--encryption-keys", str(keys), *recovery)
    put_encrypted(kinesis)
    close_first_shard(site, kinesis)
    site.back_up()
    site.run("backup", "verify", site.url)

    keys.write_text(f"default: {new}")
    k.eventually(lambda: MISSING in overview(site), what="the removed key")
    assert site.server.stop() == 0
    assert MISSING in site.run("backup", "status", site.url, code=3).stdout
    assert MISSING in site.run("backup", "verify", site.url, code=1).stderr
    assert MISSING in site.restore("--read-only", *recovery, code=3)[1].stdout

    with_file = ("--read-only", "--encryption-keys", str(keys))
    assert MISSING in site.restore(*with_file, code=3)[1].stdout
    keys.write_text(f"default: {new}\nretired: [{old}]")
    assert MISSING not in site.restore(*with_file)[1].stdout


@pytest.mark.parametrize("is_live", [True, False])
def test_no_point_is_called_good_after_the_key_of_recent_records_was_replaced(site: Site, is_live: bool) -> None:
    old, new = (base64.b64encode(os.urandom(32)).decode() for _ in range(2))
    keys = site.scratch / "keys.yaml"
    keys.write_text(f"default: {old}")
    recovery = recovery_key(site)
    flags = ("--encryption-keys", str(keys), *recovery)
    kinesis = site.start(*flags)
    put(kinesis, b"plain")
    put_encrypted(kinesis)
    site.back_up()
    assert not site.objects("shards"), "only tails have the records"

    if not is_live:
        assert site.server.stop() == 0
    keys.write_text(f"default: {new}")
    if is_live:
        k.eventually(lambda: MISSING in overview(site), what="the replaced key")
        assert site.server.stop() == 0

    # A stop can come before the search has found a record.
    names_a_key = re.compile(f"{MISSING}|records may need the removed key").search
    for _ in range(2):
        site.new_server(*flags, data_dir=site.server.data_dir).start()
        assert site.server.stop() == 0
        assert names_a_key(site.run("backup", "status", site.url, code=3).stdout)
    assert names_a_key(site.restore("--read-only", *recovery, code=3)[1].stdout)

    keys.write_text(f"default: {new}\nretired: [{old}]")
    site.new_server(*flags, data_dir=site.server.data_dir).start()
    site.back_up()
    site.lose_server()
    assert read(site.recover(*recovery, server_flags=recovery)) == [b"plain", b"secret"]


def test_a_removed_key_of_records_in_the_middle_of_a_chunk_is_reported_until_it_is_back(site: Site) -> None:
    first, middle, last = (base64.b64encode(os.urandom(32)).decode() for _ in range(3))
    keys = site.scratch / "keys.yaml"
    keys.write_text(f"default: {first}")
    flags = ("--encryption-keys", str(keys), *recovery_key(site))
    put_encrypted(site.start(*flags))
    # Each large record fills a block of the chunk.
    for default, retired in [(middle, first), (last, f"{first}, {middle}")]:
        put(k.client(site.server), os.urandom(600_000))
        keys.write_text(f"default: {default}\nretired: [{retired}]")
        restart(site, *flags)
    kinesis = k.client(site.server)
    put(kinesis, os.urandom(600_000))
    close_first_shard(site, kinesis)
    site.back_up()
    site.run("backup", "status", site.url)

    assert site.server.stop() == 0
    keys.write_text(f"default: {last}\nretired: [{first}]")
    site.new_server(*flags, data_dir=site.server.data_dir).start()
    assert site.server.stop() == 0
    site.run("backup", "status", site.url, code=3)
    site.new_server(*flags, data_dir=site.server.data_dir).start()
    k.eventually(lambda: MISSING in overview(site), what="the removed key, after a restart")
    assert site.server.stop() == 0
    assert MISSING in site.run("backup", "status", site.url, code=3).stdout

    keys.write_text(f"default: {last}\nretired: [{first}, {middle}]")
    site.new_server(*flags, data_dir=site.server.data_dir).start()
    site.back_up()
    site.run("backup", "status", site.url)


def test_a_key_that_no_round_has_seen_in_the_key_file_is_reported_until_it_is_back(site: Site) -> None:
    usual, brief = (base64.b64encode(os.urandom(32)).decode() for _ in range(2))
    keys = site.scratch / "keys.yaml"
    keys.write_text(f"default: {usual}")
    recovery = recovery_key(site)
    flags = ("--encryption-keys", str(keys), *recovery)
    put_encrypted(site.start(*flags))
    assert site.server.stop() == 0

    (site.server.data_dir / "no-backup").touch()
    # Without the bucket, no round runs. Each record fills a block of the chunk, and samples read only the first and the last one.
    records = [os.urandom(600_000) for _ in range(3)]
    for key, record in zip([usual, brief, usual], records, strict=True):
        keys.write_text(f"default: {key}")
        site.servers.append(Server("--encryption-keys", str(keys), data_dir=site.server.data_dir))
        kinesis = k.client(site.server.start())
        put(kinesis, record)
        if record is records[-1]:
            kinesis.split_shard(StreamName=STREAM, ShardToSplit=FIRST, NewStartingHashKey="9")
            k.wait_active(kinesis, STREAM)
        assert site.server.stop() == 0

    site.new_server(*flags, data_dir=site.server.data_dir).start()
    assert site.server.stop() == 0
    site.run("backup", "status", site.url, code=3)
    site.new_server(*flags, data_dir=site.server.data_dir).start()
    k.eventually(lambda: MISSING in overview(site), what="the key of the record in the middle")

    keys.write_text(f"default: {usual}\nretired: [{brief}]")
    restart(site, *flags)
    site.back_up()
    site.run("backup", "status", site.url)
    site.lose_server()
    assert read(site.recover(*recovery, server_flags=recovery)) == [b"secret", *records]


@pytest.mark.nightly
def test_a_key_among_more_records_than_a_new_leader_reads_is_reported_until_it_is_back(site: Site) -> None:
    usual, brief = (base64.b64encode(os.urandom(32)).decode() for _ in range(2))
    keys = site.scratch / "keys.yaml"
    keys.write_text(f"default: {usual}")
    recovery = recovery_key(site)
    flags = ("--encryption-keys", str(keys), *recovery)
    put_encrypted(site.start(*flags))
    assert site.server.stop() == 0

    def start_with(key: str, *more: str) -> Any:
        keys.write_text(f"default: {key}")
        site.servers.append(Server("--encryption-keys", str(keys), *more, data_dir=site.server.data_dir))
        return k.client(site.server.start())

    (site.server.data_dir / "no-backup").touch()
    # Without the bucket, no round sees the brief key. Its record is in the second block, which no sample reads.
    record = os.urandom(1_000_000)
    for key in [usual, brief]:
        put(start_with(key), record)
        assert site.server.stop() == 0

    kinesis = start_with(usual)
    for _ in range(50):
        put(kinesis, *[record] * 4)
    assert site.server.stop() == 0

    # The only round of this server is partial, because no tail takes that much. So no point has the chunks that follow.
    start_with(usual, "--object-store", site.url, "--backup-interval", "1h", *recovery)

    def chunked_bytes() -> int:
        return sum(chunk.stat().st_size for chunk in site.objects("shards"))

    k.eventually(lambda: chunked_bytes() > 180_000_000, what="the chunks", tolerated=(FileNotFoundError,))
    site.server.kill()

    site.new_server(*flags, data_dir=site.server.data_dir).start()
    k.eventually(lambda: MISSING in overview(site), what="the key within the gap")
    assert site.server.stop() == 0
    assert MISSING in site.run("backup", "status", site.url, code=3).stdout

    keys.write_text(f"default: {usual}\nretired: [{brief}]")
    site.new_server(*flags, data_dir=site.server.data_dir).start()
    k.eventually(lambda: is_good(site), what="the end of the search")


def test_a_damaged_chunk_does_not_end_the_search_for_a_removed_key(site: Site) -> None:
    old, new = (base64.b64encode(os.urandom(32)).decode() for _ in range(2))
    keys = site.scratch / "keys.yaml"
    keys.write_text(f"default: {old}")
    flags = ("--encryption-keys", str(keys), *recovery_key(site))
    kinesis = site.start(*flags)
    put_encrypted(kinesis)
    close_first_shard(site, kinesis)
    site.back_up()
    assert site.server.stop() == 0

    intact = {chunk: chunk.read_bytes() for chunk in site.objects("shards")}
    for chunk, content in intact.items():
        chunk.write_bytes(content[:12] + bytes([content[12] ^ 1]) + content[13:])
    keys.write_text(f"default: {new}")
    site.new_server(*flags, data_dir=site.server.data_dir).start()
    # The server may repair the chunk first.
    names_a_key = re.compile(f"{MISSING}|the search for such records cannot end").search
    k.eventually(lambda: names_a_key(overview(site)), what="the damaged chunk")
    assert site.server.stop() == 0
    assert names_a_key(site.run("backup", "status", site.url, code=3).stdout)

    for chunk, content in intact.items():
        chunk.write_bytes(content)
    site.new_server(*flags, data_dir=site.server.data_dir).start()
    k.eventually(lambda: MISSING in overview(site), what="the removed key, after the repair")


def test_the_backup_is_good_again_after_the_removal_of_an_unused_key(site: Site) -> None:
    used, unused = (base64.b64encode(os.urandom(32)).decode() for _ in range(2))
    keys = site.scratch / "keys.yaml"
    keys.write_text(f"default: {used}\nretired: [{unused}]")
    flags = ("--encryption-keys", str(keys), *recovery_key(site))
    kinesis = site.start(*flags)
    put_encrypted(kinesis)
    close_first_shard(site, kinesis)
    keys.write_text(f"default: {used}")
    restart(site, *flags)
    k.eventually(lambda: is_good(site), what="the end of the search")


def test_a_bad_edit_of_the_access_keys_does_not_reach_the_backup(site: Site) -> None:
    recovery, users = recovery_key(site), credentials.write(site.scratch / "users.yaml")
    text = users.read_text()
    server = site.new_server("--credentials", str(users), *recovery)
    server.anonymous = False
    server.start()
    users.write_text("- accessKeyId: [")
    assert server.stop() == 0
    assert (site.restore(*recovery)[0] / "credentials.yaml").read_text() == text
