"""`consumers import` and `pipe wait`. test_mirror_libraries.py imports a real KCL application."""

from __future__ import annotations

import datetime
import json
import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from pipes import kpl
from pipes.mirrors import MIRROR, Mirror, OtherSite, create, split
from pipes.sources import SETUP
from pipes.test_catalog import apply

import pytest

from harness import kinesis as k
from harness.clock import Clock, needs_faketime
from harness.forward_proxy import ForwardProxy
from harness.server import Server, binary
from harness.waiting import eventually

FIRST, SECOND = "shardId-000000000000", "shardId-000000000001"


@pytest.fixture(scope="module")
def site() -> Iterator[OtherSite]:
    with OtherSite() as running:
        yield running


@pytest.fixture
def server() -> Iterator[Server]:
    """Beside another stream that was created in the same second, the repeats of a new application cannot be counted."""
    with Server() as running:
        yield running


def run(server: Server, *arguments: str | Path, **env: str) -> subprocess.CompletedProcess[str]:
    command = [binary(), *arguments, "--endpoint-url", server.endpoint]
    return subprocess.run(command, capture_output=True, text=True, timeout=90, env={**os.environ, **env})


def scan(leases: dict[str, str], member: int = 0) -> dict:
    common = {"checkpointSubSequenceNumber": {"N": str(member)}}
    return {"Items": [{"leaseKey": {"S": key}, "checkpoint": {"S": at}, **common} for key, at in leases.items()]}


def imported(
    mirror: Mirror, folder: Path, leases: object, *options: str, encoding: str = "utf-8"
) -> subprocess.CompletedProcess[str]:
    name = k.unique_name("app")
    files = folder / f"{name}.json", folder / f"{name}.yaml"
    files[0].write_text(json.dumps(leases), encoding)
    files[1].write_text(mirror.manifest())
    done = run(mirror.server, "consumers", "import", name, "--leases", files[0], "-f", files[1], "-o", "json", *options)
    assert (name in run(mirror.server, "consumers").stdout) == (done.returncode == 0), done.stderr
    return done


def start(mirror: Mirror, start_pipe, manifest: str | None = None) -> None:
    start_pipe(manifest or mirror.manifest())
    eventually(lambda: mirror.name in run(mirror.server, "pipe", "list").stdout, what="the mirror")


def test_wrong_input_is_refused_with_the_reason(site, server, tmp_path):
    mirror = Mirror(site, server)
    good = scan({FIRST: "TRIM_HORIZON"})
    for leases, reason in [
        ([], "has no Items"),
        (scan({}), "has no lease for"),
        (good | {"LastEvaluatedKey": {"leaseKey": {"S": FIRST}}}, "only a part of the table"),
        (good | {"NextToken": "x"}, "only a part of the table"),
        (good | {"ScannedCount": 2}, "only a part of the table"),
        (scan({f"{mirror.spec['arn'].split(':')[4]}:{mirror.name}:1:{FIRST}": "TRIM_HORIZON"}), "must create its own leases"),
        (good, f"no pipe {mirror.name}"),
    ]:
        done = imported(mirror, tmp_path, leases, "--wait", "1s")
        assert done.returncode == 1 and reason in done.stderr, done.stderr
    for encoding in ("utf-16", "utf-8-sig"):
        assert "has no lease for" in imported(mirror, tmp_path, scan({}), encoding=encoding).stderr
    (tmp_path / "mirror.yaml").write_text(mirror.manifest())
    with (tmp_path / "huge.json").open("wb") as file:
        file.truncate(65 << 20)
    huge = run(server, "consumers", "import", "app", "--leases", file.name, "-f", tmp_path / "mirror.yaml")
    assert "larger than 64 MiB" in huge.stderr
    assert "at least 3 characters" in run(server, "consumers", "import", "ab", "--leases", "none", "-f", "none").stderr


def import_as_user(mirror: Mirror, home: Path, *options: str | Path, **env: str) -> subprocess.CompletedProcess[str]:
    """The environment has the user's key for the server here, which the source does not know."""
    (home / "leases.json").write_text(json.dumps(scan({FIRST: "TRIM_HORIZON", SECOND: "TRIM_HORIZON"})))
    user = {"AWS_ACCESS_KEY_ID": "AKIAHERE000000000000", "AWS_SECRET_ACCESS_KEY": "here", "PATH": str(home)}
    files = {"AWS_SHARED_CREDENTIALS_FILE": str(home / "credentials"), "AWS_CONFIG_FILE": str(home / "config")}
    arguments = ("consumers", "import", k.unique_name("app"), "--leases", home / "leases.json", *options)
    # A command that mistakes the source for AWS stays on this machine.
    with ForwardProxy({}) as proxy:
        network = {"HTTPS_PROXY": proxy.url, "https_proxy": proxy.url, "NO_PROXY": "", "no_proxy": ""}
        return run(mirror.server, *arguments, **(user | files | network | {"HOME": str(home)} | env))


def test_the_user_reads_the_source_with_a_profile_and_chooses_the_mirror_by_name(site, server, tmp_path):
    mirror, other = Mirror(site, server), Mirror(site, server)
    apply(server, mirror.manifest())
    without_secrets = tmp_path / "mirrors.yaml"
    without_secrets.write_text("---\n".join(it.manifest().split("---\n")[1] for it in (mirror, other)))
    keys = f"aws_access_key_id = {MIRROR.access_key}\naws_secret_access_key = {MIRROR.secret_key}\n"
    (tmp_path / "credentials").write_text(f"[work]\n{keys}")
    named = ("--mirror", mirror.name)
    cases = [
        ((*named, "--source-profile", "work"), {}, ""),
        ((*named, "-f", without_secrets), {"AWS_PROFILE": "work"}, ""),
        (named, {"AWS_ACCESS_KEY_ID": MIRROR.access_key, "AWS_SECRET_ACCESS_KEY": MIRROR.secret_key}, ""),
        (named, {}, "AWS_ACCESS_KEY_ID: DescribeStreamSummary: UnrecognizedClientException"),
        ((*named, "--source-profile", "play"), {"AWS_PROFILE": "work"}, "found no keys for the profile"),
        (("-f", without_secrets), {}, "choose one with --mirror"),
        (("-f", without_secrets, "--mirror", "none"), {}, "the file has no Pipe none"),
        (("--mirror", "none"), {}, "no mirror none"),
        ((), {}, "--mirror <NAME>"),
    ]
    homes = [tmp_path / str(number) for number in range(len(cases))]
    for home in homes:
        home.mkdir()
        shutil.copy(tmp_path / "credentials", home)
    with ThreadPoolExecutor(len(cases)) as pool:
        results = list(pool.map(lambda home, case: import_as_user(mirror, home, *case[0], **case[1]), homes, cases))
    for (options, _, reason), done in zip(cases, results, strict=True):
        assert (done.returncode == 0) == (not reason) and reason in done.stderr, (options, done.stderr)


@pytest.mark.nightly
@pytest.mark.skipif(not shutil.which("micromamba"), reason="version 2 of the aws CLI comes from conda-forge")
def test_the_aws_cli_resolves_a_profile_that_has_no_keys_in_a_file(site, server, tmp_path):
    prefix = subprocess.check_output([SETUP / "conda.sh", "conda/awscli-2", "awscli=2"], text=True).strip()
    (tmp_path / "aws").symlink_to(Path(prefix) / "bin/aws")
    keys = {"Version": 1, "AccessKeyId": MIRROR.access_key, "SecretAccessKey": MIRROR.secret_key}
    (tmp_path / "keys.json").write_text(json.dumps(keys))
    (tmp_path / "config").write_text(f"[profile work]\ncredential_process = /bin/cat {tmp_path / 'keys.json'}\n")
    mirror = Mirror(site, server)
    apply(server, mirror.manifest())
    for options, env in [(("--source-profile", "work"), {}), ((), {"AWS_PROFILE": "work"})]:
        done = import_as_user(mirror, tmp_path, "--mirror", mirror.name, *options, **env)
        assert done.returncode == 0, done.stderr


@pytest.mark.nightly
def test_the_wait_can_begin_before_a_worker_has_reported_the_mirror(site, server, start_pipe):
    mirror = Mirror(site, server)
    mirror.write()
    command = [binary(), "pipe", "wait", mirror.name, "--wait", "50s", "--endpoint-url", server.endpoint]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as waiting:
        assert f"no pipe {mirror.name} is listed yet" in waiting.stderr.readline()
        start_pipe(mirror.manifest())
        assert waiting.wait(timeout=60) == 0, waiting.stderr.read()
    assert set(mirror.copies()) == mirror.written.keys()


@pytest.mark.nightly
def test_a_mirror_that_began_later_is_refused(site, server, start_pipe, tmp_path):
    mirror = Mirror(site, server)
    mirror.write()
    start(mirror, start_pipe, mirror.manifest().replace('"to":', '"from": "Latest", "to":'))
    done = imported(mirror, tmp_path, scan({FIRST: "TRIM_HORIZON", SECOND: "TRIM_HORIZON"}))
    assert done.returncode == 1 and "could skip records, because the copy is complete only from" in done.stderr, done.stderr
    assert f"mirror of {mirror.spec['arn']}, complete from" in run(server, "status", mirror.target).stdout


@pytest.mark.nightly
@pytest.mark.parametrize("change", ["another", "recreated"])
def test_a_target_without_the_earlier_copies_is_refused(site, server, tmp_path, change):
    mirror = Mirror(site, server)
    create(mirror.here, "older", 1)
    mirror.write()
    apply(server, mirror.manifest())
    assert run(server, "pipe", "wait", mirror.name).returncode == 0
    if change == "another":
        mirror.target = "older"
        apply(server, mirror.manifest())
    else:
        mirror.here.delete_stream(StreamName=mirror.target)
        k.wait_gone(mirror.here, mirror.target)
        create(mirror.here, mirror.target, 1)
    mirror.wait_for("the target was changed or deleted", "LastError")
    waited = run(server, "pipe", "wait", mirror.name)
    assert waited.returncode == 3 and "its copy is complete only from" in waited.stderr, waited
    unprocessed = scan({FIRST: "TRIM_HORIZON", SECOND: "TRIM_HORIZON"})
    done = imported(mirror, tmp_path, unprocessed)
    assert done.returncode == 1 and "the copy is complete only from" in done.stderr, done.stderr

    run(server, "pipe", "move", mirror.name, "--to", "trim-horizon")
    done = imported(mirror, tmp_path, unprocessed)
    assert done.returncode == 0, done.stderr
    assert set(mirror.copies()) == mirror.written.keys()


@pytest.mark.nightly
@needs_faketime
def test_copies_from_a_clock_that_was_behind_are_refused_after_its_correction(site, tmp_path):
    clock = Clock(tmp_path / "clock")
    clock.set("-120")
    with Server(env=clock.environment()) as server:
        mirror = Mirror(site, server)
        mirror.write()
        apply(server, mirror.manifest())
        mirror.wait_for_copies()
        server.stop()
        clock.set("+0")
        server.start()
        unprocessed = scan({FIRST: "TRIM_HORIZON", SECOND: "TRIM_HORIZON"})
        done = imported(mirror, tmp_path, unprocessed)
        assert done.returncode == 1 and "a clock was wrong while the mirror ran" in done.stderr, done

        run(server, "pipe", "move", mirror.name, "--to", "trim-horizon")
        done = imported(mirror, tmp_path, unprocessed)
        assert done.returncode == 0, done.stderr


@pytest.mark.nightly
@needs_faketime
def test_a_source_with_another_time_is_refused(server, start_pipe, tmp_path):
    clock = Clock(tmp_path / "clock")
    clock.set("-120")
    with OtherSite(env=clock.environment()) as site:
        mirror = Mirror(site, server)
        start(mirror, start_pipe)
        done = imported(mirror, tmp_path, scan({FIRST: "TRIM_HORIZON"}))
    assert done.returncode == 1 and "the clocks of the source and this server differ" in done.stderr, done.stderr


def test_an_application_starts_a_minute_before_its_oldest_unprocessed_record(server, start_pipe, tmp_path):
    with Server() as site:
        mirror = Mirror(site, server, shards=1)
        kpl.put_aggregate(mirror.there, mirror.name, kpl.members(3))
        (aggregate,) = k.read_all(mirror.there, mirror.name, FIRST)
        start(mirror, start_pipe)
        # The wait lasts at least a second, so the next record gives another start.
        assert run(server, "pipe", "wait", mirror.name).stdout == f"{mirror.name} has caught up\n"
        assert len(mirror.copies()) == 3
        split(mirror.there, mirror.name)
        mirror.there.put_record(StreamName=mirror.name, PartitionKey="k", ExplicitHashKey="0", Data=b"in the child")
        (of_child,) = k.read_all(mirror.there, mirror.name, SECOND)
        # An import waits for at least one more second. Its time of the source can be a millisecond before the header Date.
        arrival = of_child["ApproximateArrivalTimestamp"].timestamp()
        eventually(lambda: time.time() > int(arrival) + 1, what="the second after that of the record")
        empty, number = "shardId-000000000002", aggregate["SequenceNumber"]
        cases = [
            (scan({FIRST: "TRIM_HORIZON"}), aggregate),
            (scan({FIRST: number}, member=1), aggregate),
            (scan({FIRST: number}, member=2), of_child),
            (scan({FIRST: "SHARD_END", empty: "LATEST"}), of_child),
            (scan({empty: "TRIM_HORIZON"}), of_child),
            (scan({SECOND: of_child["SequenceNumber"]}), None),
            (scan({SECOND: "LATEST"}), "its lease has only LATEST"),
            (scan({FIRST: "AT_TIMESTAMP"}), "its lease has only AT_TIMESTAMP"),
            (scan({SECOND: number}), f"cannot continue in {SECOND}"),
            (scan({SECOND: "SHARD_END"}), "of another stream"),
        ]
        with ThreadPoolExecutor(len(cases)) as pool:
            results = list(pool.map(lambda case: imported(mirror, tmp_path, case[0]), cases))

    def start_for(record: dict) -> datetime.datetime:
        return record["ApproximateArrivalTimestamp"].replace(microsecond=0) - datetime.timedelta(minutes=1)

    for (leases, expected), done in zip(cases, results, strict=True):
        if isinstance(expected, str):
            assert done.returncode == 1 and expected in done.stderr, (leases, done.stderr)
            continue
        assert done.returncode == 0, (leases, done.stderr)
        output = json.loads(done.stdout)
        found = datetime.datetime.fromisoformat(output["Start"])
        assert found == start_for(expected) if expected else found > start_for(of_child), leases
        assert output["RepeatedRecordsMax"] <= 4
