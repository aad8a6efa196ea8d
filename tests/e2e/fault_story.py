"""The course of a story about one fault: a new stream under load, the fault, the recovery, and a check of all records.

A story waits for all of its expectations at the same time, and prints when each came true. One that does not come true is a
finding. The story goes on, and fails at its end with all findings.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import re
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager

from cluster.kubectl import KubectlError
from e2e.gateway_load import SHARDS, Gateway, GatewayLoad, Work
from e2e.leaders import accepted_records, leaders
from e2e.test_queues import WORK, leader_of_state, ready_arn
from e2e.three_pods import ThreePods
from harness.server import binary
from harness.waiting import eventually

#: With room for a busy machine. The printed times say how long it took.
PATIENCE_SECONDS = 60
#: Longer than the deadline of a put, so that no put succeeds by outlasting the fault.
FAULT_SECONDS_MIN = 13
#: A recovered pod is refused as a leader for 10 s, and the operator of the tests waits for 5 s.
STAYS_AWAY_SECONDS = 15
#: Unlike a put, another call may fail if it is in flight when a link breaks, or when a leadership leaves or returns.
INTERRUPTED_CALLS_MAX = 3


class Story:
    def __init__(self, site: ThreePods, stream: str) -> None:
        self.site = site
        self.stream = stream
        self.installation = site.installation
        self.gateways = [self._gateway(name) for name in site.gateways()]
        self._findings: list[str] = []
        self._expectations: list[threading.Thread] = []
        self._serving = {gateway.name for gateway in self.gateways}
        self._replaceable: set[str] = set()
        self._phase = "before the fault"
        self._phase_began = time.monotonic()

    def __enter__(self) -> Story:
        self.site.stream(self.stream, SHARDS)
        self.installation.apply("Queue", self.stream, {**WORK, "stream": self.stream})
        self._queue_arn = ready_arn(self.installation, self.stream)
        with contextlib.ExitStack() as undo:
            self._load = undo.enter_context(GatewayLoad(self.gateways, self.stream, self._queue_arn))
            self._expect_health()
            self.wait()
            self._undo = undo.pop_all()
        self._began = time.monotonic()
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        with self._undo:
            self._begin("after the fault")
            self._expect_health()
            self.wait()
            self._load.stop(Work.PUT)
            self.expect("each gateway has returned every record", lambda: self._load.has_read_everything(self._remaining()))
            self.expect("the queue has delivered every record", self._load.has_delivered_everything)
            self.wait()
        self._judge_calls()
        self._findings += self._load.contradictions()[:10]
        self.installation.kubectl("delete", "queue", self.stream, "--wait=false")
        if error:
            print(*self._findings, sep="\n")
        elif self._findings:
            raise AssertionError("\n".join(self._findings))

    @contextlib.contextmanager
    def during(self, fault: AbstractContextManager[None]) -> Iterator[None]:
        """The fault lasts until the expectations of the block are decided, and all kinds of calls have worked after that."""
        with fault:
            self._begin("during the fault")
            yield
            self.wait()
            self._expect_work(lambda: self._serving)
            self.expect("the stream is Ready", lambda: self.installation.condition(self.stream, "Ready")["status"] == "True")
            ready = self.installation.ready_gateways
            self.expect("the gateways with a path are in the Service", lambda: self._serving <= ready(), self._gateway_states)
            self.wait()
            time.sleep(max(0, self._phase_began + FAULT_SECONDS_MIN - time.monotonic()))

    def leader_of_tables(self) -> str:
        shard = f"{self.installation.stream_of_tables()}-0"
        return self.installation.until("the tables are led", lambda: self.installation.get("shard", shard)["status"]["leader"])

    def leader_of_queue(self) -> str:
        internal = self.installation.get("datastreams", "--selector", "anabranch.dev/internal")["items"]
        (stream,) = {it["metadata"]["name"] for it in internal} - {self.installation.stream_of_tables()}
        return leader_of_state(self.installation, stream, self._queue_arn)

    def leaders(self) -> set[str | None]:
        return leaders(self.installation, self.stream)

    def expect(self, what: str, question: Callable[[], object], details: Callable[[], object] | None = None) -> None:
        self._meanwhile(lambda: self._until(what, question, details))

    def wait(self) -> None:
        while self._expectations:
            self._expectations.pop().join()

    def expect_cause(self, pattern: str) -> None:
        """In the stream's condition, and in the status through each gateway that stays in the Service."""

        def message() -> str:
            degraded = self.installation.condition(self.stream, "Degraded")
            return degraded["message"] if degraded["status"] == "True" else ""

        self._expect_text("Degraded names the cause", message, pattern)
        for gateway in self.gateways:
            if gateway.name in self._serving:
                self._expect_text(f"{gateway.name} names the cause", functools.partial(self._status, gateway), pattern)

    def expect_departure(self, leaving: str) -> None:
        """Calls through this gateway may fail."""
        self._serving.remove(leaving)
        self.expect(f"{leaving} has left the Service", lambda: leaving not in self.installation.ready_gateways())
        for gateway in self.gateways:
            status = functools.partial(self._status, gateway)
            self._expect_text(f"{gateway.name} names the gateway that has left", status, f"gateway {leaving} is not ready")

    def expect_departure_or_replacement(self, leaving: str, seconds: float) -> None:
        """Only this gateway leaves the Service. Calls through it may fail, and the operator may delete its pod."""
        self._serving.remove(leaving)
        self._replaceable.add(leaving)

        def is_out() -> bool:
            ready = self.installation.ready_gateways()
            assert self._serving <= ready, f"{sorted(self._serving - ready)} left the Service, and only {leaving} should"
            return ready == self._serving

        def leaves_alone() -> None:
            self._until(f"{leaving} has left the Service", is_out, self._gateway_states, seconds)
            for _ in range(STAYS_AWAY_SECONDS):
                time.sleep(1)
                is_out()
            print(f"{self.stream}, {self._phase}: {self._gateway_states()}\n", end="")

        self._meanwhile(leaves_alone)

    def expect_other_leaders(self, pod: str) -> None:
        def leaves_and_stays_away() -> None:
            self._until(f"{pod} is replaced as a leader", lambda: not self.leaders() & {pod, None}, self.leaders)
            accepted = accepted_records(self.installation, pod, self.stream)
            for _ in range(STAYS_AWAY_SECONDS):
                time.sleep(1)
                assert pod not in self.leaders(), f"{pod} leads again"
            assert accepted_records(self.installation, pod, self.stream) == accepted, f"{pod} has accepted records again"

        self._meanwhile(leaves_and_stays_away)

    def _gateway(self, name: str) -> Gateway:
        url = f"http://{self.site.addresses(name)[0]}:4567"
        kinesis = self.installation.kinesis(url, attempts=1)
        return Gateway(name, url, kinesis, self.installation.client("dynamodb", url, attempts=1))

    def _remaining(self) -> set[str]:
        """The gateways of the load, without those that were allowed to be replaced and are gone."""
        return {gateway.name for gateway in self.gateways} - (self._replaceable - set(self.site.gateways()))

    def _gateway_states(self) -> str:
        nodes = {pod["metadata"]["name"]: pod["spec"].get("nodeName") for pod in self.installation.gateways()}
        return f"the gateways are {nodes}, and the Service has {sorted(self.installation.ready_gateways())}"

    def _begin(self, phase: str) -> None:
        self._phase = phase
        self._phase_began = time.monotonic()

    def _meanwhile(self, check: Callable[[], None]) -> None:
        def run() -> None:
            try:
                check()
            except Exception as error:  # noqa: BLE001  a check that breaks is a finding too
                self._findings.append(f"{self._phase}: {type(error).__name__}: {error}")

        self._expectations.append(threading.Thread(target=run))
        self._expectations[-1].start()

    def _until(
        self, what: str, question: Callable[[], object], details: Callable[[], object] | None, seconds: float = PATIENCE_SECONDS
    ) -> None:
        tolerated = (KubectlError, KeyError, OSError)
        eventually(question, seconds=seconds, what=f"'{what}'", pause=1, tolerated=tolerated, details=details)
        # One write keeps the lines of several threads apart.
        print(f"{self.stream}, {self._phase}, at {time.monotonic() - self._phase_began:.1f} s: {what}\n", end="")

    def _expect_text(self, what: str, read: Callable[[], str], pattern: str) -> None:
        self.expect(what, lambda: re.search(pattern, " ".join(read().split()), re.IGNORECASE), lambda: f"{pattern} in:\n{read()}")

    def _expect_work(self, gateways: Callable[[], set[str]]) -> None:
        since = time.monotonic()

        def missing() -> list[str]:
            pairs = itertools.product(gateways(), Work)
            return [f"{work.value} through {name}" for name, work in pairs if not self._load.has_worked(name, work, since)]

        self.expect("puts, reads, leases and the queue work", lambda: not missing(), missing)

    def _expect_health(self) -> None:
        def are_all_ready() -> bool:
            ready = self.installation.ready_gateways()
            return self._remaining() <= ready and len(ready) == len(self.gateways)

        degraded = functools.partial(self.installation.condition, self.stream, "Degraded")
        self._expect_work(self._remaining)
        self.expect("each pod leads", lambda: self.leaders() == set(self.site.pods), self.leaders)
        self.expect("the stream is healthy", lambda: self.site.is_healthy(self.stream), degraded)
        self.expect("all gateways are in the Service", are_all_ready, self._gateway_states)

    def _status(self, gateway: Gateway) -> str:
        _, access_key, secret_key = self.installation.access()
        keys = {"AWS_ACCESS_KEY_ID": access_key, "AWS_SECRET_ACCESS_KEY": secret_key, "AWS_EC2_METADATA_DISABLED": "true"}
        command = [binary(), "status", self.stream, f"--endpoint-url={gateway.url}", "--region=us-east-1"]
        done = subprocess.run(command, env=keys, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
        return done.stdout + done.stderr

    def _judge_calls(self) -> None:
        calls = [call for call in self._load.calls if call.gateway in self._serving and call.ended > self._began]
        for work in Work:
            of_work = [call for call in calls if call.work is work]
            slowest = max((call.ended - call.began for call in of_work), default=0)
            print(f"{self.stream}: the slowest of {len(of_work)} {work.value} took {slowest:.2f} s")
            for gateway in sorted(self._serving):
                failed = [call for call in of_work if call.gateway == gateway and call.error]
                examples = [f"at {call.began - self._began:.1f} s: {call.error}" for call in failed[:5]]
                summary = f"{len(failed)} {work.value} through {gateway} failed: {examples}"
                if len(failed) > (0 if work is Work.PUT else INTERRUPTED_CALLS_MAX):
                    self._findings.append(summary)
                elif failed:
                    print(f"{self.stream}: {summary}")
