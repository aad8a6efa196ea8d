"""A pod, a link or a disk half works, and no put fails. Each zone has one shard pod and one gateway, and the pods use TLS.

`fault_story.py` has the checks that all stories share. With `-s`, they print their times.
"""

from __future__ import annotations

import json
import secrets
import time
from collections.abc import Iterator

import boto3
import pytest
from botocore.exceptions import ClientError

from cluster import links
from cluster.state import State
from e2e.fault_story import Story
from e2e.gateway_load import create_table
from e2e.leaders import accepted_records
from e2e.node_loss import node_of, operators_node
from e2e.test_internal_tls import until_tls_is_required
from e2e.test_workload_identity import ONCE
from e2e.three_pods import ThreePods, three_pods
from harness.cluster import Cluster

pytestmark = [pytest.mark.nightly, pytest.mark.exclusive, pytest.mark.timeout(900)]

APART = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app.kubernetes.io/component": "gateway"}}}
AFFINITY = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [APART]}}
ROUND_TRIP_SECONDS = 0.32
#: A single gateway that is cut off fails its readiness probes well within this time.
DEPARTURE_SECONDS = 22
LOSS_PERCENT = 30
LOSSY_DEPARTURE_SECONDS = 45


@pytest.fixture(scope="module")
def site(cluster: Cluster) -> Iterator[ThreePods]:
    cluster.make_whole()
    with three_pods(cluster, "partial", "--set=gateway.replicas=3", f"--set-json=gateway.affinity={json.dumps(AFFINITY)}") as own:
        until_tls_is_required(own.installation)
        create_table(own.installation.client("dynamodb"))
        yield own


@pytest.fixture(autouse=True)
def repaired_cluster() -> None:
    """These faults end with their blocks, so one repair before the installation is enough."""


@pytest.fixture(autouse=True)
def whole_again(site: ThreePods) -> Iterator[None]:
    yield
    site.installation.remove_objects()


@pytest.fixture
def state(cluster: Cluster) -> State:
    return cluster.state


def broken_link(sender: str = r"(gateway )?\S+", receiver: str = r"\S+") -> str:
    return f"the link from {sender} to {receiver} is broken"


def cut_off(pod: str) -> str:
    """The words depend on whether the pod's report still reaches the observer."""
    return f"{broken_link(sender=pod)}|{broken_link(receiver=pod)}|{pod} is unreachable"


def gateway_beside(site: ThreePods, pod: str) -> str:
    node = node_of(site.installation, pod)
    return next(gateway for gateway in site.gateways() if node_of(site.installation, gateway) == node)


def test_a_leader_whose_large_packets_vanish_gives_way(site: ThreePods, state: State) -> None:
    with Story(site, "pod-mtu") as story:
        pod = story.leader_of_tables()
        with story.during(links.large_packets_dropped(state, site.addresses(pod), [state.addresses.pods])):
            story.expect_other_leaders(pod)
            story.expect_cause(cut_off(pod))


def test_a_node_whose_large_packets_vanish_loses_its_leaders_and_its_clients(site: ThreePods, state: State) -> None:
    with Story(site, "node-mtu") as story:
        # An operator on that node would see the other two pods as the faulty ones.
        pod = next(it for it in site.pods if node_of(site.installation, it) != operators_node(site.installation))
        networks = {node.name: state.addresses.pods_of(node.index) for node in state.nodes}
        own = networks.pop(node_of(site.installation, pod))
        with story.during(links.large_packets_dropped(state, [own], networks.values())):
            story.expect_departure(gateway_beside(site, pod))
            story.expect_other_leaders(pod)
            story.expect_cause(cut_off(pod))


def test_a_gateway_that_loses_packets_leaves_the_service(site: ThreePods, state: State) -> None:
    """The fault spares the shard pod of that node: a leader on a lossy link may stay, which the manual lists as a known gap."""
    with Story(site, "lossy") as story:
        pod = site.pods[0]
        gateway = gateway_beside(site, pod)
        networks = {node.name: state.addresses.pods_of(node.index) for node in state.nodes}
        del networks[node_of(site.installation, pod)]
        with story.during(links.packets_lost(state, site.addresses(gateway), networks.values(), LOSS_PERCENT)):
            story.expect_departure_or_replacement(gateway, LOSSY_DEPARTURE_SECONDS)


def test_a_leader_to_which_nothing_can_connect_gives_way(site: ThreePods, state: State) -> None:
    with Story(site, "no-ingress") as story:
        pod = story.leader_of_queue()
        with story.during(links.connections_blocked(state, [state.addresses.pods], site.addresses(pod))):
            story.expect_other_leaders(pod)
            story.expect_cause(cut_off(pod))


def test_a_leader_that_cannot_connect_to_its_peers_gives_way(site: ThreePods, state: State) -> None:
    with Story(site, "no-egress") as story:
        pod = story.leader_of_tables()
        with story.during(links.connections_blocked(state, site.addresses(pod), [state.addresses.pods])):
            story.expect_other_leaders(pod)
            story.expect_cause(broken_link(sender=pod))


def test_a_leader_whose_disk_hangs_gives_way(site: ThreePods) -> None:
    with Story(site, "disk") as story, story.during(site.disk.hanging()):
        story.expect_other_leaders(site.pods[0])
        story.expect_cause(f"{site.pods[0]} has a hanging disk")


def test_two_zones_without_a_link_work_through_the_third(site: ThreePods, state: State) -> None:
    with Story(site, "zones") as story:
        # So the lease table and the queue each have a gateway that does not reach their leader.
        one, other, _ = dict.fromkeys([story.leader_of_tables(), story.leader_of_queue(), *site.pods])
        zones = site.installation.zones(site.pool)
        sides = [links.pods_in(state, zones[pod]) for pod in (one, other)]
        # An operator on one side would replace the gateway on the other, whose address the load uses.
        operators = site.installation.get("pods", "--selector", "app.kubernetes.io/component=operator")["items"]
        clients = [pod["status"]["podIP"] for pod in operators]
        with story.during(links.cut_except(state, *sides, clients=clients, servers=site.addresses(*site.gateways()))):
            story.expect_cause(f"{broken_link(one, other)}|{broken_link(other, one)}")


def test_a_gateway_that_is_cut_from_a_leader_works_through_another_pod(site: ThreePods, state: State) -> None:
    with Story(site, "relay") as story:
        pod = story.leader_of_tables()
        gateway = site.gateways()[0]
        with story.during(links.cut(state, site.addresses(gateway), site.addresses(pod))):
            story.expect_cause(broken_link(f"gateway {gateway}", pod))


def test_a_gateway_that_is_cut_from_all_pods_leaves_the_service(site: ThreePods, state: State) -> None:
    gateway = site.gateways()[0]
    with Story(site, "departure") as story, story.during(links.cut(state, site.addresses(gateway), site.addresses(*site.pods))):
        story.expect_departure(gateway)


def test_distant_zones_elect_a_leader_and_take_the_old_one_back(site: ThreePods, state: State) -> None:
    with Story(site, "distance") as story, story.during(links.distant_zones(state, ROUND_TRIP_SECONDS)):
        pod = story.leader_of_tables()
        with links.cut(state, site.addresses(pod), [state.addresses.pods]):
            story.expect("the other pods lead", lambda: not story.leaders() & {pod, None}, story.leaders)
            story.wait()
        story.expect(f"{pod} leads again", lambda: pod in story.leaders(), story.leaders)
        story.expect("the distance is no fault", lambda: site.is_healthy(story.stream))


def accepts_key(kinesis) -> bool:
    try:
        kinesis.list_streams()
    except ClientError as error:
        if error.response["Error"]["Code"] != "UnrecognizedClientException":
            raise
        return False
    return True


def test_dead_connections_to_the_api_server_hide_no_revocation_and_no_new_address(site: ThreePods, state: State) -> None:
    installation = site.installation
    secret_key = secrets.token_hex(20)
    entries = ("accessKeyId=AKIAREVOKED", f"secretAccessKey={secret_key}", "userName=revoked")
    installation.kubectl("create", "secret", "generic", "revoked", *(f"--from-literal={entry}" for entry in entries))
    installation.kubectl("label", "secret", "revoked", "anabranch.dev/credentials=true")
    session = boto3.Session("AKIAREVOKED", secret_key, region_name="us-east-1")
    pod = site.pods[1]
    with Story(site, "watches") as story:
        clients = [session.client("kinesis", endpoint_url=gateway.url, config=ONCE) for gateway in story.gateways]
        installation.until("each gateway accepts the key", lambda: all(map(accepts_key, clients)))
        running = [it["status"]["podIP"] for it in installation.get("pods")["items"] if it["status"]["phase"] == "Running"]
        with story.during(links.api_connections_dead(state, running)):
            installation.kubectl("delete", "secret", "revoked")
            story.expect("no gateway accepts the revoked key", lambda: not any(map(accepts_key, clients)))
            installation.kubectl("delete", "pod", pod)
            installation.until(f"{pod} has a new address", lambda: site.addresses(pod)[0] not in running)
            story.expect(f"the new {pod} leads", lambda: accepted_records(installation, pod, story.stream))
            story.wait()
            story.expect("all processes have found it", lambda: site.is_healthy(story.stream))


def test_no_gateway_leaves_the_service_if_all_would(site: ThreePods, state: State) -> None:
    gateways = set(site.gateways())
    site.installation.until("all gateways are ready", lambda: site.installation.ready_gateways() == gateways)
    with links.cut(state, site.addresses(*gateways), site.addresses(*site.pods)):
        for _ in range(DEPARTURE_SECONDS):
            time.sleep(1)
            assert site.installation.ready_gateways() == gateways
