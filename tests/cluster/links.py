"""Links that half work: the nodes drop or delay some of the packets that they forward, for the time of a `with` block.

Nothing is reset, so a process notices a fault only by silence. A fault names both of its ends, which spares the kubelets' probes
and the clients on the host. All rules are in the nodes' network namespaces, and end with them.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import re
import secrets
import subprocess
import sys
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from typing import NamedTuple

from cluster import network, processes
from cluster.state import Node, State
from harness.waiting import eventually

#: IP addresses, or networks that do not overlap.
Ends = Collection[str]

#: The interfaces have an MTU of 1,500 bytes.
PASSING_BYTES_MAX = 1400
DROP = "counter name dropped drop"
DELAY_LINE = "delay-line"
DELAYED_ROUTES = "100"


class Socket(NamedTuple):
    address: str
    port: int


def pods_in(state: State, zone: str) -> Ends:
    return [state.addresses.pods_of(node.index) for node in state.nodes_in(zone)]


def cut(state: State, one: Ends, other: Ends) -> AbstractContextManager[None]:
    return _filtered(state, f"{_packets(one, other)} {DROP}", f"{_packets(other, one)} {DROP}")


def cut_except(state: State, one: Ends, other: Ends, *, clients: Ends, servers: Ends) -> AbstractContextManager[None]:
    """As `cut`, but the connections that `clients` open to `servers` work."""
    spared = f"ct original ip saddr {_set(clients)} ct original ip daddr {_set(servers)} accept"
    return _filtered(state, spared, f"{_packets(one, other)} {DROP}", f"{_packets(other, one)} {DROP}")


def large_packets_dropped(state: State, senders: Ends, receivers: Ends) -> AbstractContextManager[None]:
    """An MTU black hole: connections open and small messages pass, but a large one blocks its connection."""
    return _filtered(state, f"{_packets(senders, receivers)} meta length > {PASSING_BYTES_MAX} {DROP}")


def packets_lost(state: State, one: Ends, other: Ends, percent: int) -> AbstractContextManager[None]:
    """Random packets vanish in both directions. A packet passes two nodes, and only the one that receives it draws a number."""
    sometimes = f'iifname "eth0" numgen random mod 100 < {percent} {DROP}'
    return _filtered(state, f"{_packets(one, other)} {sometimes}", f"{_packets(other, one)} {sometimes}")


def connections_blocked(state: State, clients: Ends, servers: Ends) -> AbstractContextManager[None]:
    """A wrong firewall rule: it hits the old and new connections that `clients` open, but none that `servers` open."""
    return _filtered(state, f"ct original ip saddr {_set(clients)} ct original ip daddr {_set(servers)} {DROP}")


def api_connections_dead(state: State, clients: Ends) -> AbstractContextManager[None]:
    """An API server loses power and another takes over: established connections go silent, and new ones work."""
    requests = _packets(clients, [state.addresses.switch])
    responses = _packets([state.addresses.switch], clients)
    return _filtered(
        state,
        f"{requests} tcp flags & (syn | ack) == syn add @opened {{ ip saddr . tcp sport }}",
        f"{requests} ip saddr . tcp sport != @opened {DROP}",
        f"{responses} ip daddr . tcp dport != @opened {DROP}",
    )


@contextlib.contextmanager
def distant_zones(state: State, round_trip_seconds: float) -> Iterator[None]:
    """Routes the packets between the pods of different zones through `delay_line.py`."""
    switch = network.switch_namespace(state)
    devices = {node: f"far-{node.index}" for node in state.nodes}
    pods = {node: state.addresses.pods_of(node.index) for node in state.nodes}
    arguments = [round_trip_seconds / 2, *(f"{devices[node]}={pods[node]}" for node in state.nodes)]
    with contextlib.ExitStack() as undo:
        # The devices and their routes end with the process.
        undo.callback(processes.kill, state, DELAY_LINE)
        script = Path(__file__).with_name("delay_line.py")
        processes.start(state, DELAY_LINE, network.inside(switch, sys.executable, script, *arguments))
        for node, device in devices.items():
            move = network.inside(switch, "ip", "link", "set", device, "netns", network.node_namespace(state, node))
            what = f"{device} exists; see {state.log(DELAY_LINE)}"
            eventually(lambda move=move: subprocess.run(move, capture_output=True).returncode == 0, what=what)
            _run(state, node, "ip", "link", "set", device, "up")
            _run(state, node, "ip", "route", "add", "default", "dev", device, "table", DELAYED_ROUTES)
        for node, other in itertools.permutations(state.nodes, 2):
            if node.zone != other.zone:
                rule = ("from", pods[node], "to", pods[other], "table", DELAYED_ROUTES)
                _run(state, node, "ip", "rule", "add", *rule)
                undo.callback(_run, state, node, "ip", "rule", "del", *rule)
        yield
        assert processes.running(state, DELAY_LINE), f"the delay has ended early; see {state.log(DELAY_LINE)}"


@contextlib.contextmanager
def bytes_between_zones(state: State) -> Iterator[Callable[[], int]]:
    """Yields a function that returns the bytes of all IP packets that nodes and their pods have sent to other zones so far."""
    table = f"traffic_{secrets.token_hex(4)}"
    with contextlib.ExitStack() as undo:
        for node in state.nodes:
            others = [other.index for other in state.nodes if other.zone != node.zone]
            ends = [*map(state.addresses.node, others), *map(state.addresses.pods_of, others)]
            commands = [
                f"add table ip {table}",
                f"add counter ip {table} sent",
                f"add chain ip {table} packets {{ type filter hook postrouting priority filter; }}",
                f"add rule ip {table} packets ip daddr {_set(ends)} counter name sent",
            ]
            _run(state, node, "nft", "\n".join(commands))
            undo.callback(_run, state, node, "nft", f"delete table ip {table}")
        yield lambda: sum(_counter(state, node, table, "sent")["bytes"] for node in state.nodes)


@contextlib.contextmanager
def clients_of(state: State, target: Node) -> Iterator[Callable[[], frozenset[Socket]]]:
    """Yields a function that returns the TCP sockets that have sent packets through other nodes to the pods of `target` so far.

    The hook comes after a Service has chosen its pod, and before the node replaces the address of the client.
    """
    table = f"clients_{secrets.token_hex(4)}"
    others = [node for node in state.nodes if node != target]
    commands = [
        f"add table ip {table}",
        f"add set ip {table} senders {{ type ipv4_addr . inet_service; flags dynamic; }}",
        f"add chain ip {table} packets {{ type filter hook postrouting priority filter; }}",
        f"add rule ip {table} packets ip daddr {state.addresses.pods_of(target.index)} add @senders {{ ip saddr . tcp sport }}",
    ]

    def sockets() -> frozenset[Socket]:
        listed = "".join(_run(state, node, "nft", "list", "set", "ip", table, "senders") for node in others)
        return frozenset(Socket(address, int(port)) for address, port in re.findall(r"([\d.]+) \. (\d+)", listed))

    with contextlib.ExitStack() as undo:
        for node in others:
            _run(state, node, "nft", "\n".join(commands))
            undo.callback(_run, state, node, "nft", f"delete table ip {table}")
        yield sockets


@contextlib.contextmanager
def _filtered(state: State, *rules: str) -> Iterator[None]:
    """Each fault has a table of its own, so faults can overlap. The hook `forward` sees the pod behind a Service's address."""
    table = f"fault_{secrets.token_hex(4)}"
    commands = [
        f"add table ip {table}",
        f"add counter ip {table} dropped",
        f"add set ip {table} opened {{ type ipv4_addr . inet_service; flags dynamic; }}",
        f"add chain ip {table} packets {{ type filter hook forward priority filter; }}",
        *(f"add rule ip {table} packets {rule}" for rule in rules),
    ]
    with contextlib.ExitStack() as undo:
        for node in state.nodes:
            _run(state, node, "nft", "\n".join(commands))
            undo.callback(_run, state, node, "nft", f"delete table ip {table}")
        yield
        dropped = sum(_counter(state, node, table, "dropped")["packets"] for node in state.nodes)
        assert dropped, f"the fault has hit no packet: {rules}"


def _counter(state: State, node: Node, table: str, name: str) -> dict[str, int]:
    listed = json.loads(_run(state, node, "nft", "--json", "list", "counter", "ip", table, name))
    return listed["nftables"][-1]["counter"]


def _packets(senders: Ends, receivers: Ends) -> str:
    return f"ip saddr {_set(senders)} ip daddr {_set(receivers)}"


def _set(ends: Ends) -> str:
    return f"{{ {', '.join(ends)} }}"


def _run(state: State, node: Node, *command: str) -> str:
    inside = network.inside(network.node_namespace(state, node), *command)
    return subprocess.run(inside, check=True, text=True, stdout=subprocess.PIPE, timeout=60).stdout
