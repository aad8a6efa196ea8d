"""Dead letters are listed, replayed and discarded one by one or all at once, and the status counts what is left."""

from __future__ import annotations

import base64
import contextlib
import gzip
import json
import random
import re
import subprocess
from collections.abc import Iterator
from pipes.programs import Store
from pipes.stand_ins import StandIn, dead_letters_to, manifests, put
from pipes.test_catalog import apply, create
from pipes.test_encryption import MARK, encrypt, marks_in_log
from pipes.test_formats import listed
from pipes.workers import call

import pytest

from harness import kinesis as k
from harness.console import Console
from harness.server import Server, binary
from harness.waiting import eventually

KEYS = {"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret"}
SECRET = "secret-of-each-key"
RULES = {
    "source": {"actions": ["kinesis:GetRecords"], "streams": ["guarded"]},
    "letters": {"actions": ["kinesis:GetRecords"], "streams": ["guarded-failed"]},
    "reader": {"actions": ["kinesis:GetRecords"], "streams": ["guarded*"]},
    "operator": {"actions": ["anabranch:UpdatePipe"], "streams": ["guarded"]},
}


class Endpoint(StandIn):
    """Rejects each record that has one of the texts in `rejected`."""

    def __init__(self):
        super().__init__(self.judge)
        self.rejected, self.taken, self.is_down = {"bad"}, [], False

    def judge(self, request):
        if self.is_down:
            return 503, {}, ""
        if any(it.encode() in request.body for it in self.rejected):
            return 400, {}, "not wanted"
        self.taken.append(request.body.decode())
        return 200, {}, ""


@pytest.fixture
def endpoint() -> Iterator[Endpoint]:
    with contextlib.closing(Endpoint()) as running:
        yield running


@pytest.fixture(scope="module")
def server(tmp_path_factory) -> Iterator[Server]:
    keys = [{"accessKeyId": name, "secretAccessKey": SECRET, "allow": [rule]} for name, rule in RULES.items()]
    file = tmp_path_factory.mktemp("letters") / "keys.json"
    file.write_text(json.dumps([*keys, {"accessKeyId": "access", "secretAccessKey": SECRET}]))
    with Server("--credentials", str(file), anonymous=False) as running:
        yield running


def run(server: Server, *arguments: str, text: str = "", key: str = "access") -> subprocess.CompletedProcess:
    command = [binary(), *arguments, "--endpoint-url", server.endpoint]
    env = {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": SECRET}
    return subprocess.run(command, input=text, env=env, capture_output=True, text=True, timeout=90)


def output(server: Server, *arguments: str, **settings) -> str:
    done = run(server, *arguments, **settings)
    assert done.returncode == 0, done.stderr
    return done.stdout


def dead(server: Server, pipe: str, count: int | None = None) -> dict[str, str]:
    """The IDs by the records. With `count`, waits for that many."""

    def ids() -> dict[str, str]:
        return {it.split("\t")[2]: it.split("\t")[0] for it in output(server, "pipe", "dead", pipe).splitlines()}

    if count is None:
        return ids()

    def complete() -> dict[str, str] | None:
        # The pipe is not known to have dead letters until its worker has reported.
        found = ids() if status(server, pipe)["DeadLetters"] else {}
        return found if len(found) == count else None

    return eventually(complete, seconds=60, what=f"{count} dead letters")


def status(server: Server, pipe: str) -> dict:
    return next(it for it in json.loads(output(server, "pipe", "list", "-o", "json")) if it["PipeName"] == pipe)


def start(server: Server, name: str, endpoint: Endpoint, records: str, **spec) -> None:
    for stream in (name, f"{name}-failed"):
        output(server, "streams", "create", stream, "--shards", "1")
    output(server, "put", name, "--key", "k", text=records)
    to = {"webhook": {"url": f"{endpoint.url}/secret-path"}}
    apply(server, manifests({name: {"to": to, **dead_letters_to(f"{name}-failed"), **spec}}))


def test_letters_leave_the_list_and_the_count_unless_they_fail_again(server, endpoint):
    bad = [f'{{"kind":"bad-{it}"}}' for it in range(4)]
    records = "\n".join([*bad, '{"kind":"good"}', '{"kind":"noise"}'])
    start(server, "orders", endpoint, records, filter=[{"data": {"kind": [{"anything-but": ["noise"]}]}}])
    first = dead(server, "orders", 4)
    assert list(first) == bad
    [letter] = map(json.loads, output(server, "pipe", "dead", "orders", "-n", "1", "-o", "json").splitlines())
    assert "not wanted" in letter["error"] and letter["records"][0]["data"] == bad[0]
    assert bad[2] in output(server, "records", "orders-failed", "--contains", "bad-2")

    output(server, "put", "orders-failed", "not a dead letter")
    assert output(server, "pipe", "discard", "orders", text=f"{first[bad[0]]}\tand the rest of its line\n") == "1 discarded\n"
    endpoint.rejected = {"bad-3"}
    assert output(server, "pipe", "replay", "orders", first[bad[1]]) == "1 delivered, 0 dead-lettered again\n"
    assert "already" in run(server, "pipe", "replay", "orders", first[bad[1]]).stderr
    repeated = output(server, "pipe", "discard", "orders", first[bad[0]], first[bad[1]])
    assert repeated == "0 discarded, 2 replayed or discarded already\n"
    assert list(dead(server, "orders")) == bad[2:]
    rest = run(server, "pipe", "replay", "orders", "--all")
    assert (rest.stdout, rest.returncode) == ("1 delivered, 1 dead-lettered again\n", 3)
    assert [it for it in endpoint.taken if "bad" in it] == bad[1:3]
    again = dead(server, "orders")
    assert list(again) == [bad[3]] and again[bad[3]] != first[bad[3]]

    counts = {"Delivered": 3, "Filtered": 1, "DeadLettered": 5, "Discarded": 0}
    eventually(lambda: status(server, "orders")["Counts"] == counts, what="the counts", details=lambda: status(server, "orders"))
    pipe = status(server, "orders")
    assert (pipe["DeadLetters"]["Count"], pipe["Level"]) == (1, "Warning")
    assert pipe["TargetDetail"] == endpoint.url.removeprefix("http://")
    output(server, "pipe", "discard", "orders", "--all")
    pipe = status(server, "orders")
    assert (dead(server, "orders"), pipe["DeadLetters"]["Count"], "dead-lettered" in pipe["State"]) == ({}, 0, False)


def test_the_name_of_a_dead_letter_stream_replays_nothing(server, endpoint):
    start(server, "named", endpoint, "bad")
    letters = dead(server, "named", 1)
    endpoint.rejected = set()
    assert run(server, "pipe", "replay", "named-failed").returncode == 2
    assert "does not exist" in run(server, "pipe", "replay", "named-failed", "--all").stderr
    assert (dead(server, "named"), endpoint.taken) == (letters, [])


def test_a_damaged_letter_stays_listed_until_it_is_discarded(server, endpoint):
    start(server, "damaged", endpoint, "bad")
    dead(server, "damaged", 1)
    of_another_pipe = json.dumps({"requestContext": {"functionArn": "arn:other"}})
    output(server, "put", "damaged-failed", "--key", "shardId-000000000000", text=f'{{"KinesisBatchInfo":\n{{\n{of_another_pipe}')
    endpoint.rejected = set()
    done = run(server, "pipe", "replay", "damaged", "--all")
    assert (done.returncode, endpoint.taken) == (3, ["bad"]) and ", 2 skipped" in done.stdout

    def lines(*arguments: str) -> list[str]:
        return output(server, "pipe", "dead", "damaged", *arguments).splitlines()

    first, second = lines()
    assert "a replay has skipped" in first and lines("-n", "1") == [first]
    assert status(server, "damaged")["DeadLetters"]["Count"] == 2
    assert run(server, "pipe", "replay", "damaged", first.split()[0]).returncode == 3
    assert lines() == [first, second]
    assert output(server, "pipe", "discard", "damaged", text=first) == "1 discarded\n"
    assert lines() == [second]
    output(server, "pipe", "discard", "damaged", "--all")
    assert (lines(), status(server, "damaged")["DeadLetters"]["Count"], endpoint.taken) == ([], 0, ["bad"])


def test_reading_needs_both_streams_and_a_wrong_id_changes_nothing(server, endpoint):
    start(server, "guarded", endpoint, "bad")
    [letter] = dead(server, "guarded", 1).values()
    for key in RULES:
        done = run(server, "pipe", "dead", "guarded", key=key)
        assert ("\tbad\t" in done.stdout, "not authorized" in done.stderr) == (key == "reader", key != "reader"), key
    for verb in ("replay", "discard"):
        assert "not authorized" in run(server, "pipe", verb, "guarded", letter, key="reader").stderr
        assert "is not the ID" in run(server, "pipe", verb, "guarded", letter, letter[::-1], key="operator").stderr
        assert "does not exist" in run(server, "pipe", verb, "missing", "--all").stderr
    assert "add --all" in run(server, "pipe", "replay", "guarded").stderr
    assert dead(server, "guarded") == {"bad": letter}
    output(server, "pipe", "discard", "guarded", letter, key="operator")
    assert dead(server, "guarded") == {}
    line = rf'user=\S+/operator operation="anabranch:DiscardDeadLetters" outcome="succeeded".*{letter}'
    eventually(lambda: re.search(line, server.log()), what="the audit line")


@pytest.mark.nightly
def test_unreadable_marks_give_no_count_and_fail_a_replay(server, endpoint):
    def state(operation: str, **body) -> dict:
        return call(server, operation, key=("access", SECRET), **body)

    start(server, "later", endpoint, "bad")
    dead(server, "later", 1)
    marks = state("ListPipeState", Prefixes=["handled/later"])["Entries"]
    state("WritePipeState", Entries={"handled/later": {"version": 2}})
    endpoint.rejected = set()
    replay = ("pipe", "replay", "later", "--all")
    done = run(server, *replay)
    assert (done.returncode, endpoint.taken) == (1, []) and "handled/later has version 2" in done.stderr
    pipe = status(server, "later")
    assert pipe["DeadLetters"]["Count"] is None and "handled/later has version 2" in pipe["State"]

    state("WritePipeState", Entries=marks)
    output(server, *replay)
    assert (endpoint.taken, dead(server, "later")) == (["bad"], {})
    before = state("ListPipeState", Prefixes=["handled/later", "handled-before/later"])["Entries"]
    assert before["handled-before/later"] == before["handled/later"]["before"] > marks["handled/later"]["before"]


@pytest.mark.nightly
def test_a_letter_that_is_not_found_stays_and_a_new_pipe_has_no_letters_of_a_deleted_one(server, endpoint):
    def use(failures: str) -> None:
        apply(server, manifests({"moved": {"to": {"webhook": {"url": endpoint.url}}, **dead_letters_to(failures)}}))
        eventually(lambda: (status(server, "moved")["DeadLetters"] or {}).get("Stream") == failures, what="the destination")

    start(server, "moved", endpoint, "bad")
    [letter] = dead(server, "moved", 1).values()
    output(server, "streams", "create", "elsewhere", "--shards", "1")
    use("elsewhere")
    done = run(server, "pipe", "replay", "moved", letter)
    assert done.returncode == 1 and "not found" in done.stderr and letter in done.stderr
    use("moved-failed")
    assert letter in output(server, "pipe", "dead", "moved")

    output(server, "pipe", "delete", "moved", "--data-dir", str(server.data_dir))
    endpoint.rejected = set()
    use("moved-failed")
    assert dead(server, "moved") == {}
    assert output(server, "pipe", "replay", "moved", "--all") == "0 delivered, 0 dead-lettered again\n"


@pytest.mark.nightly
def test_letters_that_were_handled_in_another_destination_do_not_lower_the_count(server, endpoint):
    start(server, "recounted", endpoint, "bad-1")
    output(server, "pipe", "discard", "recounted", *dead(server, "recounted", 1).values())
    output(server, "streams", "create", "second", "--shards", "1")
    apply(server, manifests({"recounted": {"to": {"webhook": {"url": endpoint.url}}, **dead_letters_to("second")}}))
    eventually(lambda: (status(server, "recounted")["DeadLetters"] or {}).get("Stream") == "second", what="the destination")
    output(server, "put", "recounted", "--key", "k", text="bad-2")
    eventually(lambda: status(server, "recounted")["DeadLetters"]["Count"] == 1, what="the count")
    output(server, "pipe", "discard", "recounted", dead(server, "recounted")["bad-2"])
    assert status(server, "recounted")["DeadLetters"]["Count"] == 0


@pytest.mark.nightly
def test_the_count_has_the_copy_that_a_crash_leaves(server, endpoint):
    start(server, "twice", endpoint, "bad")
    [letter] = dead(server, "twice", 1).values()
    copy = json.loads(output(server, "tail", "twice-failed", "--from", "trim-horizon", "--no-follow"))
    copy["requestContext"]["requestId"] += "-copy"
    output(server, "put", "twice-failed", text=json.dumps(copy))
    output(server, "pipe", "discard", "twice", letter)
    output(server, "put", "twice", text="bad-2")
    eventually(lambda: status(server, "twice")["DeadLetters"]["Count"] == 2, seconds=60, what="the recount")
    output(server, "pipe", "discard", "twice", dead(server, "twice")["bad"])
    assert status(server, "twice")["DeadLetters"]["Count"] == 1


@pytest.mark.nightly
def test_a_running_replay_is_joined_and_refuses_a_discard(endpoint):
    with Server() as server:
        start(server, "waiting", endpoint, "bad")
        [letter] = dead(server, "waiting", 1).values()
        endpoint.is_down, endpoint.rejected = True, set()
        console = Console(server)
        first, second = (console.call("ReplayDeadLetters", PipeName="waiting", All=True) for _ in range(2))
        assert first["ReplayId"] == second["ReplayId"]
        for arguments in (("discard", "waiting", "--all"), ("replay", "waiting", letter)):
            assert "is running" in run(server, "pipe", *arguments).stderr
        endpoint.is_down = False
        eventually(lambda: not console.call("DescribeReplay", PipeName="waiting")["Replay"]["IsRunning"], what="the end")
        assert (endpoint.taken, dead(server, "waiting")) == (["bad"], {})


@pytest.mark.nightly
def test_letters_in_a_bucket_are_paged_stay_encrypted_and_stay_handled_after_a_restart(endpoint):
    with Server() as server, Store() as store:
        kinesis = create(server, "cards")
        encrypt(kinesis, "cards")
        records = [f"bad-{it}-{MARK}" for it in range(3)]
        put(kinesis, "cards", *records)
        bucket = {"bucket": "records", "prefix": "failed/", "endpoint": f"http://127.0.0.1:{store.port}", "credentials": "keys"}
        spec = {"to": {"webhook": {"url": endpoint.url}}, "retry": {"attempts": 0}, "onFailure": {"s3": bucket}}
        apply(server, manifests({"cards": spec}, keys=KEYS))
        ids = dead(server, "cards", 3)
        console = Console(server)
        first = console.call("ListDeadLetters", PipeName="cards", Limit=2)
        second = console.call("ListDeadLetters", PipeName="cards", NextToken=first["NextToken"])
        assert [it["Id"] for it in first["DeadLetters"] + second["DeadLetters"]] == list(ids.values())
        assert console.request("POST", "ListDeadLetters", {"PipeName": "cards", "NextToken": "elsewhere"})[0] == 400
        shown = first["DeadLetters"][0]["Records"][0]["Data"].encode()
        assert marks_in_log(server) == 0
        assert not any(shown in it.read_bytes() for it in (server.data_dir / "log").rglob("*") if it.is_file())

        console.call("DiscardDeadLetters", PipeName="cards", Ids=[ids[records[0]]])
        eventually(lambda: listed(server, "cards")["DeadLetters"]["Count"] == 2, what="the count")
        server.stop()
        server.start()
        eventually(lambda: listed(server, "cards")["State"].startswith("running"), what="the pipe")
        assert listed(server, "cards")["Counts"]["DeadLettered"] == 3
        assert list(dead(server, "cards")) == records[1:]
        endpoint.rejected = set()
        output(server, "pipe", "replay", "cards", "--all")
        assert (endpoint.taken, dead(server, "cards"), listed(server, "cards")["DeadLetters"]["Count"]) == (records[1:], {}, 0)


@pytest.mark.nightly
def test_large_compressed_and_many_letters_are_listed_once(endpoint):
    with Server() as server:
        kinesis = create(server, "orders")
        kinesis.create_stream(StreamName="failed", ShardCount=3)
        k.wait_active(kinesis, "failed")
        large = b"bad" + base64.b64encode(random.Random(1).randbytes(700_000))
        put(kinesis, "orders", large, gzip.compress(b"bad and compressed"))
        apply(server, manifests({"orders": {"to": {"webhook": {"url": endpoint.url}}, **dead_letters_to("failed")}}))
        shown, compressed = dead(server, "orders", 2)
        assert shown.endswith("…") and large.decode().startswith(shown[:-1]) and compressed == "bad and compressed"

        model = json.loads(output(server, "tail", "failed", "--from", "trim-horizon", "--no-follow").splitlines()[-1])
        for batch in range(40):
            contexts = [model["requestContext"] | {"requestId": f"{batch}-{it}"} for it in range(500)]
            put(kinesis, "failed", *(model | {"requestContext": it} for it in contexts), key=str(batch))
        ids = [it.split("\t")[0] for it in output(server, "pipe", "dead", "orders", "-n", "30000").splitlines()]
        assert len(ids) == len(set(ids)) == 20_002
        assert "at most 5000" in run(server, "pipe", "discard", "orders", text="\n".join(ids)).stderr
        output(server, "pipe", "discard", "orders", "--all")
        assert dead(server, "orders") == {}
