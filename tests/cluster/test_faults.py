"""Each partial fault hits what it names and nothing else. These tests use the cluster's network, but start no Kubernetes."""

from __future__ import annotations

import contextlib
import socket
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest

from cluster import lifecycle, links, network
from cluster.disks import Disk
from cluster.state import State
from harness.waiting import eventually

pytestmark = pytest.mark.nightly

#: How long a test waits for what must not happen, and for what must.
SILENCE_SECONDS = 0.3
PATIENCE_SECONDS = 30
LARGE = 5000


@dataclass(frozen=True)
class Host:
    namespace: str
    address: str

    def socket(self, kind: int = socket.SOCK_STREAM) -> socket.socket:
        """A socket stays in the network namespace of the thread that has created it."""

        def create() -> socket.socket:
            network.move_thread(self.namespace)
            return socket.socket(type=kind)

        with ThreadPoolExecutor(1) as thread:
            return thread.submit(create).result()


class Connection:
    def __init__(self, client: Host, server: Host, seconds: float = PATIENCE_SECONDS) -> None:
        with server.socket() as listener:
            listener.bind((server.address, 0))
            listener.listen()
            self.client = client.socket()
            self.client.settimeout(seconds)
            self.client.connect(listener.getsockname())
            self.server = listener.accept()[0]

    def send(self, size: int = 1, seconds: float = PATIENCE_SECONDS) -> None:
        self.client.sendall(bytes(size))
        self.server.settimeout(seconds)
        assert len(self.server.makefile("rb").read(size)) == size


@pytest.fixture
def state(tmp_path: Path) -> Iterator[State]:
    state = State(tmp_path / "cluster")
    state.create(network.claim_number(), 3)
    yield state
    lifecycle.down(state)


@pytest.fixture
def pods(state: State) -> Iterator[list[Host]]:
    """A network namespace behind each node."""

    def ip(command: str) -> None:
        subprocess.run(["ip", *command.split()], check=True)

    network.up(state)
    with contextlib.ExitStack() as undo:
        made = []
        for node in state.nodes:
            outer = network.node_namespace(state, node)
            prefix = state.addresses.pods_of(node.index).removesuffix(".0/24")
            pod = Host(f"{outer}-pod", f"{prefix}.2")
            ip(f"netns add {pod.namespace}")
            undo.callback(ip, f"netns del {pod.namespace}")
            ip(f"-netns {outer} link add pod type veth peer name pod netns {pod.namespace}")
            for end in (Host(outer, f"{prefix}.1"), pod):
                ip(f"-netns {end.namespace} addr add {end.address}/24 dev pod")
                ip(f"-netns {end.namespace} link set pod up")
            ip(f"-netns {pod.namespace} route add default via {prefix}.1")
            made.append(pod)
        yield made


def test_two_zones_that_are_cut_reach_the_third(state: State, pods: list[Host]) -> None:
    a, b, c = pods
    with links.cut(state, links.pods_in(state, "zone-a"), links.pods_in(state, "zone-b")):
        for client, server in ((a, b), (b, a)):
            Connection(client, c).send()
            with pytest.raises(TimeoutError):
                Connection(client, server, SILENCE_SECONDS)
    Connection(a, b).send()


def test_a_cut_spares_the_named_connections(state: State, pods: list[Host]) -> None:
    a, b, _ = pods
    with links.cut_except(state, [a.address], [b.address], clients=[a.address], servers=[b.address]):
        Connection(a, b).send(LARGE)
        with pytest.raises(TimeoutError):
            Connection(b, a, SILENCE_SECONDS)


def test_only_large_packets_of_one_direction_vanish(state: State, pods: list[Host]) -> None:
    a, b, _ = pods
    with links.large_packets_dropped(state, [a.address], [state.addresses.pods]):
        Connection(b, a).send(LARGE)
        connection = Connection(a, b)
        connection.send()
        with pytest.raises(TimeoutError):
            connection.send(LARGE, SILENCE_SECONDS)
    Connection(a, b).send(LARGE)


def arrivals(sender: Host, receiver: Host, datagrams: int) -> int:
    with sender.socket(socket.SOCK_DGRAM) as sending, receiver.socket(socket.SOCK_DGRAM) as receiving:
        receiving.bind((receiver.address, 0))
        receiving.settimeout(SILENCE_SECONDS)
        for _ in range(datagrams):
            sending.sendto(b"x", receiving.getsockname())
        count = 0
        with contextlib.suppress(TimeoutError):
            while receiving.recv(1):
                count += 1
        return count


def test_a_share_of_the_packets_vanishes_in_each_direction(state: State, pods: list[Host]) -> None:
    a, b, c = pods
    with links.packets_lost(state, [a.address], [b.address], 30):
        assert arrivals(a, c, 100) == 100
        for sender, receiver in ((a, b), (b, a)):
            # A hundred datagrams fit into the buffer of a socket. The bounds are five standard deviations from 350.
            assert 298 < sum(arrivals(sender, receiver, 100) for _ in range(5)) < 402
    assert arrivals(a, b, 100) == 100


def test_connections_work_in_one_direction(state: State, pods: list[Host]) -> None:
    a, b, _ = pods
    old = Connection(a, b)
    with links.connections_blocked(state, [a.address], [state.addresses.pods]):
        Connection(b, a).send(LARGE)
        with pytest.raises(TimeoutError):
            old.send(seconds=SILENCE_SECONDS)
        with pytest.raises(TimeoutError):
            Connection(a, b, SILENCE_SECONDS)


def test_only_established_connections_to_the_api_server_die(state: State, pods: list[Host]) -> None:
    a, b, c = pods
    api = Host(network.switch_namespace(state), state.addresses.switch)
    old = Connection(a, api)
    spared = [Connection(c, api), Connection(a, b)]
    with links.api_connections_dead(state, [a.address, b.address]):
        for connection in (*spared, Connection(a, api)):
            connection.send()
        with pytest.raises(TimeoutError):
            old.send(seconds=SILENCE_SECONDS)
        old.server.sendall(b"event")
        old.client.settimeout(SILENCE_SECONDS)
        with pytest.raises(TimeoutError):
            old.client.recv(1)


def test_only_the_clients_of_a_node_are_noted(state: State, pods: list[Host]) -> None:
    a, b, c = pods
    old = Connection(a, b)
    with links.clients_of(state, state.nodes[1]) as sockets:
        new = Connection(c, b)
        for connection in (old, new, Connection(a, c)):
            connection.send()
        assert sockets() == {old.client.getsockname(), new.client.getsockname()}


def test_a_fault_that_hits_nothing_fails_the_test(state: State, pods: list[Host]) -> None:
    with pytest.raises(AssertionError, match="no packet"), links.cut(state, [pods[0].address], [pods[1].address]):
        pass


def test_a_connection_between_distant_zones_takes_a_round_trip(state: State, pods: list[Host]) -> None:
    a, b, c = pods
    old = Connection(a, b)
    for seconds in (0.1, 0.2):
        with links.distant_zones(state, seconds):
            began = time.monotonic()
            Connection(c, a)
            assert time.monotonic() - began >= seconds
            old.send(LARGE)
        old.send(LARGE)


def blocked_write(disk: Disk) -> subprocess.Popen:
    writer = subprocess.Popen(["touch", disk.mount / "file"])
    with pytest.raises(subprocess.TimeoutExpired):
        writer.wait(SILENCE_SECONDS)
    return writer


def test_a_disk_hangs_until_the_end_of_the_block_or_of_the_cluster(state: State) -> None:
    disk = Disk(state, "own")
    disk.create()
    with disk.hanging():
        writer = blocked_write(disk)
    assert writer.wait(PATIENCE_SECONDS) == 0

    disk.freeze()
    writer = blocked_write(disk)
    lifecycle.down(state)
    writer.wait(PATIENCE_SECONDS)
    assert not state.directory.exists()
    eventually(lambda: str(disk.file) not in subprocess.check_output(["losetup"], text=True), what="the loop device is free")


def test_a_folder_does_not_freeze_the_file_system_that_it_is_in(state: State) -> None:
    outer = Disk(state, "outer")
    outer.create()
    folder = Disk(state, "outer/folder")
    folder.mount.mkdir()
    with pytest.raises(RuntimeError, match="is not the file system"):
        folder.freeze()
