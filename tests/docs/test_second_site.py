"""The commands of "Fail over to a second site" work as shown under load and over a slow link. No consumer misses a record."""

from __future__ import annotations

import json
import re
import shutil
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from pipes.stand_ins import StandIn, accept, manifests
from pipes.test_catalog import apply
from pipes.test_mirror_libraries import Kcl

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from docs.pages import ANY_CREDENTIALS, ROOT, Block, Shell, blocks
from harness import kinesis as k
from harness.server import Server
from harness.slow_link import MBIT, SlowLink
from harness.waiting import eventually

PAGE = "docs/operate/second-site.md"
SETUP_PAGE = "docs/operate/second-site-setup.md"
RECORD = re.compile(r"order-\d+")


def section(heading: str) -> list[Block]:
    """The blocks below a heading of the page. The empty heading stands for the introduction."""
    page = SETUP_PAGE if heading.startswith("Prepare") else PAGE
    lines = (ROOT / page).read_text().splitlines()

    def heading_of(block: Block) -> str:
        above = lines[: int(block.place.rpartition(":")[2])]
        return next((line.removeprefix("## ") for line in reversed(above) if line.startswith("## ")), "")

    found = [block for block in blocks(page) if heading_of(block) == heading]
    assert found, heading
    return found


def follow(shell: Shell, *headings: str) -> None:
    for heading in headings:
        for block in section(heading):
            shell.run_block(block)


@contextmanager
def repeating(step: Callable[[], None]) -> Iterator[None]:
    """Repeats a step in a thread. Its site may be killed meanwhile."""
    stop = threading.Event()

    def run() -> None:
        while not stop.wait(0.1):
            with suppress(BotoCoreError, ClientError):
                step()

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


class Clients:
    """A producer, a KCL application and the worker of a queue, which run at one site at a time."""

    def __init__(self, folder: Path):
        self.folder = folder
        #: When each record was acknowledged.
        self.written: dict[str, float] = {}
        self.by_queue: Counter[str] = Counter()
        self.applications: list[Kcl] = []
        self._sent = 0

    def by_application(self) -> Counter[str]:
        return Counter(data.decode() for application in self.applications for _, data in application.seen())

    def producing(self, server: Server):
        kinesis = k.client(server, retries={"total_max_attempts": 1})

        def put() -> None:
            batch = [f"order-{self._sent + key}" for key in range(3)]
            self._sent += len(batch)
            records = [{"PartitionKey": f"key-{key}", "Data": data} for key, data in enumerate(batch)]
            assert not kinesis.put_records(StreamName="orders", Records=records)["FailedRecordCount"]
            self.written |= dict.fromkeys(batch, time.time())

        return repeating(put)

    @contextmanager
    def consuming(self, server: Server) -> Iterator[Kcl]:
        kinesis = k.client(server, retries={"total_max_attempts": 1})
        arn = kinesis.list_queues()["QueueSummaries"][0]["QueueARN"]

        def work() -> None:
            if records := kinesis.receive_queue_records(QueueARN=arn, WaitTimeSeconds=1, Limit=10)["QueueRecords"]:
                self.by_queue.update(it["Data"].decode() for it in records)
                entries = [{"ReceiptHandle": it["ReceiptHandle"]} for it in records]
                kinesis.acknowledge_queue_records(QueueARN=arn, Entries=entries)

        scratch = self.folder / f"kcl-{len(self.applications)}"
        scratch.mkdir()
        with Kcl(server, scratch) as application, repeating(work):
            started = time.monotonic()
            self.applications.append(application)
            eventually(application.seen, seconds=180, what="the first record", details=application.log_tail)
            print(f"start {len(self.applications)} of the KCL: the first record after {time.monotonic() - started:.1f} s")
            yield application


def is_listed_once(consumer: dict) -> bool:
    """A pipe is among the consumers too, and a mirror has no role."""
    return consumer.get("Kind") != "Pipe" and "Mirror" not in consumer


def repeated(before: Counter[str], after: Counter[str]) -> set[str]:
    """The records that a consumer has got again since `before`."""
    return {record for record, count in after.items() if count > max(before[record], 1)}


def stored(server: Server) -> Counter[str]:
    return Counter(it["Data"].decode() for records in k.read_stream(k.client(server), "orders").values() for it in records)


@dataclass
class Sites:
    first: Server
    second: Server
    #: The way of the second site's mirror to the first site.
    to_first: SlowLink
    shell: Shell


@contextmanager
def two_sites(folder: Path, audit: StandIn) -> Iterator[Sites]:
    """The first site has the stream, the pipe and the queue of the page."""
    with ExitStack() as stack:
        first, second = (stack.enter_context(Server(data_dir=folder / name)) for name in ("first", "second"))
        to_first, to_second = (stack.enter_context(SlowLink(it.port, 10 * MBIT, 0.2)) for it in (first, second))
        replace = {
            "endpoint: http://127.0.0.1:4567": f"endpoint: {to_first.endpoint}",
            "endpoint: http://127.0.0.1:4568": f"endpoint: {to_second.endpoint}",
            "127.0.0.1:4567": f"127.0.0.1:{first.port}",
            "127.0.0.1:4568": f"127.0.0.1:{second.port}",
            "http://127.0.0.1:8080": audit.url,
        }
        env = {**ANY_CREDENTIALS, "AWS_ENDPOINT_URL": first.endpoint}
        shell = stack.enter_context(Shell(folder, replace=replace, env=env, seconds=180))
        stack.callback(audit.close)
        follow(shell, "")
        create_stream_and_pipe(first, audit)
        assert shell.run("first queue create jobs --stream orders").returncode == 0
        yield Sites(first, second, to_first, shell)


def create_stream_and_pipe(first: Server, audit: StandIn) -> None:
    k.client(first).create_stream(StreamName="orders", ShardCount=3)
    k.wait_active(k.client(first), "orders")
    apply(first, manifests({"audit": {"stream": "orders", "to": {"webhook": {"url": f"{audit.url}/first"}}}}))


@pytest.mark.nightly
@pytest.mark.timeout(15 * 60)
def test_no_record_is_missing_after_a_false_alarm_a_loss_and_the_way_back(tmp_path: Path) -> None:
    _, fail_over = section("Fail over")
    look_at_roles, look_at_plan, fail_back = section("Fail back")
    clients, audit = Clients(tmp_path), StandIn(accept)
    by_pipe = lambda: Counter(RECORD.findall(" ".join(it.body.decode() for it in audit.requests)))  # noqa: E731
    consumers = {"application": clients.by_application, "pipe": by_pipe, "queue": lambda: clients.by_queue}

    def wait_for_consumers(records: set[str]) -> None:
        for name, seen in consumers.items():
            missing = lambda: sorted(records - seen().keys())  # noqa: B023, E731
            eventually(lambda: not missing(), seconds=120, what=f"each record at the {name}", details=missing)  # noqa: B023

    def span(records: set[str], end: float) -> float:
        return end - min((clients.written.get(it, end) for it in records), default=end)

    def run_for(seconds: int) -> None:
        """Until the producer has written for this long."""
        end = time.time() + seconds
        eventually(lambda: max(clients.written.copy().values(), default=0) > end, seconds=seconds + 60, what="the load")

    def roles(site: str) -> list[str]:
        """Of the application, the pipe and the queue."""
        status = json.loads(shell.run(f"{site} status orders --output json").stdout)
        return [it["Role"] for it in (*status["Consumers"], *status["Pipes"], *status["Queues"]) if is_listed_once(it)]

    def wait_for_roles(site: str, *expected: str) -> None:
        eventually(lambda: roles(site) == list(expected), seconds=90, what=f"the roles at {site}", details=lambda: roles(site))

    def snapshot() -> dict[str, Counter[str]]:
        return {name: seen().copy() for name, seen in consumers.items()}

    with two_sites(tmp_path, audit) as sites:
        first, second, to_first, shell = sites.first, sites.second, sites.to_first, sites.shell
        with clients.producing(first), clients.consuming(first):
            follow(shell, "Prepare the streams", "Prepare the consumers", "See which site has a consumer")
            run_for(20)
            to_first.silence()
            follow(shell, "Fail over")
            to_first.repair()
            wait_for_roles("first", "StandbyButWorking", "Standby", "StandbyButWorking")
            follow(shell, "Call off a false alarm")
            wait_for_roles("first", *["Active"] * 3)
            wait_for_roles("second", *["Standby"] * 3)
            wait_for_consumers(set(clients.written))
            assert set(clients.by_queue.values()) == set(clients.by_application().values()) == {1}
            after_alarm = snapshot()

            run_for(45)
            to_first.silence()
            run_for(2)
            first.kill()
            lost = time.time()
        late = clients.written.keys() - stored(second).keys()
        assert late

        started = time.monotonic()
        shell.run_block(fail_over)
        print(f"the failover took {time.monotonic() - started:.1f} s")
        with clients.consuming(second):
            with clients.producing(second):
                run_for(10)
                repeats = {name: repeated(after_alarm[name], seen()) for name, seen in consumers.items()}
                first.start()
                to_first.repair()
                with clients.consuming(first):
                    wait_for_roles("first", "StandbyButWorking", "Standby", "StandbyButWorking")
                    wait_for_roles("second", *["Active"] * 3)
                    shell.run_block(look_at_roles)
                shell.run_block(look_at_plan)
                run_for(20)
            stopped = time.time()
            wait_for_consumers(set(clients.written))
        before = snapshot()

        shell.run_block(fail_back)
        with clients.producing(first), clients.consuming(first):
            run_for(5)
            wait_for_consumers(set(clients.written))
        wait_for_roles("first", *["Active"] * 3)
        wait_for_roles("second", *["Standby"] * 3)

        assert shell.run("second pipe wait orders-from-first").returncode == 0
        for site in (first, second):
            assert stored(site).keys() >= clients.written.keys()
        # Only the mirror that was killed may repeat copies, and it had none to make.
        assert set(stored(first).values()) == set(stored(second).values()) == {1}
        for name, seen in consumers.items():
            again = (seen() - before[name]).keys() & before[name].keys()
            there, back = span(repeats[name], lost), span(again, stopped)
            print(f"the {name} has repeated {there:.0f} s at the failover, and {back:.0f} s on the way back")
            assert max(there, back) < 45, "the consumer has started again from the beginning"


@pytest.mark.nightly
@pytest.mark.timeout(10 * 60)
def test_a_drill_and_a_rebuilt_site(tmp_path: Path) -> None:
    audit = StandIn(accept)
    by_first = lambda: [it for it in audit.requests if it.path.startswith("/first")]  # noqa: E731

    def put(server: Server, data: bytes) -> None:
        k.client(server).put_record(StreamName="orders", PartitionKey="key", Data=data)
        eventually(lambda: any(data in it.body for it in audit.requests), what="the delivery")

    with two_sites(tmp_path, audit) as sites:
        first, second, shell = sites.first, sites.second, sites.shell
        assert shell.run("first consumers reset billing --stream orders --to trim-horizon --create").returncode == 0
        follow(shell, "Prepare the streams", "Prepare the consumers", "See which site has a consumer")
        put(first, b"order-1")
        follow(shell, "Practise")

        first.kill()
        shell.run_block(section("Fail over")[1])
        put(second, b"order-2")
        shutil.rmtree(first.data_dir)
        delivered = len(by_first())
        first.start()
        create_stream_and_pipe(first, audit)
        follow(shell, "Rebuild a site")
        assert stored(first).keys() == {"order-1", "order-2"}
        assert "standing by" in shell.run("first pipe list").stdout
        assert len(by_first()) == delivered
        follow(shell, "Fail back")
        put(first, b"order-3")
        eventually(lambda: any(b"order-3" in it.body for it in by_first()), what="the delivery by the first site")
