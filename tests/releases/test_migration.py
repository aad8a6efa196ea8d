"""The migration from data format 1 with crashes, too little space and damage."""

from __future__ import annotations

import hashlib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from harness import kinesis as k
from harness.clock import needs_faketime
from harness.server import Server, binary, free_port
from releases.archive import assert_kept
from releases.stored_server import answers, data_format, plain, stored

pytestmark = needs_faketime

SOURCE = Path(__file__).parents[2] / "dataplane/storage/store-rocksdb/src/migration/mod.rs"
POINTS = re.findall(r'"(store-migration-[a-z-]+)"', SOURCE.read_text())
#: Fail-points of the store, which the migration passes when it writes FORMAT and the copy.
STORE_POINTS = (
    "store-open-before-format-rename",
    "store-open-after-rocks",
    "store-commit-before-sync",
    "store-close-before-flush",
)
IN_THE_COPY = "store-migration-before-batch=2*off->return(abort)"
STAGING = "migration-1-to-2"


@pytest.fixture
def old(tmp_path):
    with stored("31664f8", tmp_path) as (server, facts):
        server.expected = facts["answers"]
        yield server


def files(directory: Path) -> dict[str, str]:
    """The lock file has the ID of the last process."""
    paths = (path for path in directory.rglob("*") if path != directory / "LOCK")
    return {str(path): hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else "" for path in paths}


def newest(server: Server, pattern: str) -> Path:
    return max((server.data_dir / "rocks").glob(pattern))


def run_to_end(server: Server, points: str = "") -> int:
    usual = server.env
    server.env = {**usual, "ANABRANCH_FAILPOINTS": "1", "FAILPOINTS": points}
    server.spawn()
    server.env = usual
    return server.process.wait(60)


def assert_migrates(server: Server) -> None:
    server.start()
    assert_kept(server.expected, answers(server, has_tables=False))
    assert data_format(server.data_dir) == "2"
    assert [path.name for path in server.data_dir.iterdir() if path.is_dir() and path.name not in ("log", "rocks")] == []
    assert not list(server.data_dir.rglob("*.blob"))


def assert_refuses(server: Server, reason: str, points: str = "") -> None:
    before = files(server.data_dir)
    assert run_to_end(server, points) == 1
    assert re.search(reason, server.log()), server.log_tail()
    assert files(server.data_dir) == before


def check(server: Server) -> subprocess.CompletedProcess:
    before = files(server.data_dir)
    done = subprocess.run([binary(), "check", server.data_dir, "--output=json"], capture_output=True, text=True, timeout=60)
    assert files(server.data_dir) == before
    return done


def test_the_archive_has_tables_blob_files_and_a_write_ahead_log(old):
    assert data_format(old.data_dir) == "1"
    assert all(newest(old, pattern).stat().st_size > 0 for pattern in ("*.sst", "*.blob", "*.log"))
    assert len(POINTS) >= 7


def test_the_log_shows_progress(old):
    assert_migrates(old)
    assert re.search(r"(?s)migrating the data directory.*copy\W+percent=100.*verify\W+percent=100.*migration complete", old.log())


@pytest.mark.parametrize(
    ("point", "passes"),
    [(point, 0) for point in (*POINTS, *STORE_POINTS)]
    + [(point, passes) for point in ("store-migration-before-move", "store-open-before-format-rename") for passes in (1, 2)]
    + [(point, passes) for point in ("store-migration-before-batch", "store-commit-before-sync") for passes in (1, 3)],
)
def test_a_crash_at_any_step_loses_nothing(old, point, passes):
    assert run_to_end(old, f"{point}={passes}*off->return(abort)") == -signal.SIGABRT
    assert "migration complete" not in old.log()
    assert_migrates(old)


def test_a_migration_that_is_killed_again_and_again_comes_to_its_end(old):
    starts = 0
    # A slow start also logs its progress before the end.
    while not re.search(r"copy\W+percent=100", old.log()):
        assert run_to_end(old, f"{IN_THE_COPY};store-migration-before-verify=return(abort)") == -signal.SIGABRT
        starts += 1
        assert starts < 20, "each start copies two more batches"
    assert starts > 1
    assert_migrates(old)


def test_writes_in_format_1_after_an_interrupted_migration_are_kept(old):
    """The first half of the write-ahead log is an earlier state of the directory."""
    wal = newest(old, "*.log")
    whole = wal.read_bytes()
    wal.write_bytes(whole[: len(whole) // 2])
    assert run_to_end(old, "store-migration-before-switch=return(abort)") == -signal.SIGABRT
    wal.write_bytes(whole)
    assert_migrates(old)


def test_a_copy_that_differs_does_not_replace_the_old_data(old):
    assert run_to_end(old, "store-migration-before-verify=return(abort)") == -signal.SIGABRT
    before = files(old.data_dir / "rocks")
    segment = min((old.data_dir / STAGING / "log").iterdir())
    segment.write_bytes(segment.read_bytes().replace(b"first 1000000 first", b"FIRST 1000000 first", 1))
    assert run_to_end(old) == 1
    assert (data_format(old.data_dir), files(old.data_dir / "rocks")) == ("1", before)
    assert_migrates(old)


@pytest.mark.parametrize("fault", ["eio", "enospc"])
def test_a_disk_error_during_the_copy_changes_nothing(old, fault):
    assert_refuses(old, "the data is unchanged", f"store-commit-before-sync=2*off->return({fault})")
    assert_migrates(old)


@pytest.mark.parametrize("is_migration", [True, False])
def test_probes_are_answered_during_a_slow_start(old, is_migration):
    if not is_migration:
        old.start().stop()
        (old.data_dir / "rocks/INDEX_DAMAGED").write_text("")
    point = "store-migration-before-verify" if is_migration else "store-open-before-rocks"
    old.env |= {"ANABRANCH_FAILPOINTS": "1", "FAILPOINTS": f"{point}=pause"}
    old.spawn()
    k.eventually(lambda: old.admin_status("/healthz") == 200, seconds=60, what="an answer to the probe")
    assert old.admin_status("/readyz") == 503


def test_too_little_space_is_reported_first_and_the_reported_size_is_enough(old, tmp_path):
    disk = tmp_path / "disk"
    disk.mkdir()
    if os.geteuid() != 0 or subprocess.run(["mount", "-t", "tmpfs", "-o", "size=32m", "tmpfs", disk]).returncode != 0:
        pytest.skip("mounting a file system needs root")
    try:
        old.data_dir = Path(shutil.copytree(old.data_dir, disk / "data"))
        old.extra_args.append("--reserve-bytes=256MiB")
        assert_refuses(old, "enlarge the volume")
        needed, free = map(int, re.search(r"needs (\d+) MiB, and (\d+) MiB are free", old.log()).groups())
        subprocess.run(["mount", "-o", f"remount,size={32 + needed - free}m", disk], check=True)
        assert_migrates(old)
    finally:
        old.kill()
        subprocess.run(["umount", "--lazy", disk], check=True)


@pytest.mark.parametrize("pattern", ["*.log", "MANIFEST-*"])
@pytest.mark.parametrize(
    "tail", [bytes(4096), b"\x01\x02\x03\x04\xff\x7f\x01cut short", b"\x01\x02\x03\x04\xff\x7f\x05recycled"], ids=len
)
def test_an_incomplete_write_in_format_1_is_ignored(old, pattern, tail):
    with newest(old, pattern).open("ab") as file:
        file.write(tail)
    assert check(old).returncode == 0
    assert_migrates(old)


@pytest.mark.parametrize("pattern", ["*.blob", "*.sst", "*.log", "MANIFEST-*"])
def test_damage_is_reported_and_changes_nothing(old, pattern):
    # Some files have only trimmed entries, or copies of headers.
    for path in (old.data_dir / "rocks").glob(pattern):
        if content := bytearray(path.read_bytes()):
            content[len(content) // 3] ^= 0xFF
            path.write_bytes(content)
    done = check(old)
    assert done.returncode != 0 and "corrupt" in done.stdout + done.stderr
    assert_refuses(old, "corrupt")


@pytest.mark.parametrize("pattern", ["*.blob", "*.sst", "CURRENT"])
def test_a_missing_file_is_reported_and_changes_nothing(old, pattern):
    for path in (old.data_dir / "rocks").glob(pattern):
        path.unlink()
    assert_refuses(old, "No such file")


def test_a_folder_with_the_name_of_the_new_log_is_left_alone(old):
    (old.data_dir / "log").mkdir()
    (old.data_dir / "log/server.txt").write_text("of the user")
    assert_refuses(old, "move that file or folder away")


def test_a_link_in_the_place_of_the_old_store_is_left_alone(old, tmp_path):
    rocks = old.data_dir / "rocks"
    rocks.symlink_to(shutil.move(rocks, tmp_path / "elsewhere"))
    assert_refuses(old, "make it a plain folder")


def test_a_mount_in_the_place_of_the_old_store_is_left_alone(old):
    rocks = old.data_dir / "rocks"
    if os.geteuid() != 0 or subprocess.run(["mount", "--bind", rocks, rocks]).returncode != 0:
        pytest.skip("mounting a file system needs root")
    try:
        assert_refuses(old, "make it a plain folder")
    finally:
        subprocess.run(["umount", "--lazy", rocks], check=True)
    assert_migrates(old)


@pytest.mark.parametrize("flag", ["--manifests", "--encryption-keys", "--credentials", "--tls-cert"])
def test_a_wrong_setting_is_reported_before_the_migration(old, flag):
    old.anonymous = flag != "--credentials"
    old.extra_args.append(f"{flag}=/wrong-setting")
    if flag == "--tls-cert":
        old.extra_args += ["--tls-key=/wrong-setting", f"--tls-listen=127.0.0.1:{free_port()}"]
    assert_refuses(old, "/wrong-setting")


def test_a_taken_port_is_reported_before_the_migration(old):
    with socket.create_server(("127.0.0.1", old.port)):
        assert_refuses(old, f"listen on 127.0.0.1:{old.port}")


def test_a_lost_key_file_is_reported_before_the_migration(old):
    (old.data_dir / "encryption-keys.yaml").unlink()
    assert_refuses(old, "of the stream secret has encrypted records")


def test_sigterm_stops_the_copy_and_the_next_start_continues_it(old):
    usual = old.env
    old.env = {**usual, "ANABRANCH_FAILPOINTS": "1", "FAILPOINTS": "store-migration-before-batch=sleep(1000)"}
    old.spawn()
    k.eventually((old.data_dir / STAGING / "SOURCE").exists, what="the copy")
    # Without a handler, the signal would end the process, but not as process 1 of a container.
    assert old.stop() == 0
    assert data_format(old.data_dir) == "1"
    old.env = usual
    assert_migrates(old)
    assert "resumes=true" in old.log()


def test_a_damaged_record_names_its_stream_and_a_repair_migrates_all_others(old):
    for path in (old.data_dir / "rocks").glob("*.blob"):
        content = bytearray(path.read_bytes())
        for at in (60, len(content) // 3, -200):
            content[at] ^= 0xFF
        path.write_bytes(content)
    before = json.loads(check(old).stdout)
    streams = {re.search(r"of the stream (\S+):", line)[1] for line in before["damaged"]}
    assert 1 < len(streams) < len(old.expected["streams"])
    assert_refuses(old, f"of the stream ({'|'.join(streams)}) has a damaged log entry.*check --repair")
    done = subprocess.run([binary(), "check", old.data_dir, "--repair", "--output=json"], capture_output=True, timeout=60)
    after = json.loads(done.stdout)
    assert (done.returncode, data_format(old.data_dir)) == (3, "2")
    assert (after["logBytes"], len(after["damaged"])) == (before["logBytes"], len(before["damaged"]))
    kinesis = k.client(old.start())
    for stream in old.expected["streams"]:
        if stream in streams:
            with pytest.raises(ClientError, match="InternalFailure"):
                k.read_stream(kinesis, stream)
        else:
            assert_kept(old.expected[stream]["records"], plain(k.read_stream(kinesis, stream)))
        kinesis.put_record(StreamName=stream, PartitionKey="a", Data=b"goes on")


def test_check_reads_format_1_and_does_not_migrate_it(old):
    before = json.loads(check(old).stdout)
    assert before["logBytes"] > 9_000_000 and before["damaged"] == []
    assert run_to_end(old, "store-migration-before-move=1*off->return(abort)") == -signal.SIGABRT
    assert "start the server to complete it" in check(old).stderr
    assert run_to_end(old, "store-migration-before-removal=return(abort)") == -signal.SIGABRT
    after = subprocess.run([binary(), "check", old.data_dir, "--output=json"], capture_output=True, check=True, timeout=60)
    assert json.loads(after.stdout) == before
