"""Delays IPv4 packets between TUN devices: `delay_line.py SECONDS DEVICE=NETWORK…`. Not every kernel has netem.

A packet that is routed into one of the devices comes out of the device whose network has its destination.
"""

from __future__ import annotations

import collections
import fcntl
import os
import select
import struct
import sys
import time
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network

# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000

PACKET_BYTES_MAX = 65535
#: More are dropped, as by a router.
IN_FLIGHT_MAX = 20_000


@dataclass(frozen=True)
class Delayed:
    due: float
    device: int
    packet: bytes


def create_device(name: str) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
    return device


def route(packet: bytes, networks: dict[int, IPv4Network]) -> int | None:
    # The kernel sends IPv6 router solicitations to a new device.
    if packet[0] >> 4 != 4:
        return None
    destination = IPv4Address(packet[16:20])
    return next((device for device, network in networks.items() if destination in network), None)


def main(seconds: float, networks: dict[int, IPv4Network]) -> None:
    in_flight: collections.deque[Delayed] = collections.deque()
    while True:
        timeout = max(0, in_flight[0].due - time.monotonic()) if in_flight else None
        for source in select.select(list(networks), [], [], timeout)[0]:
            packet = os.read(source, PACKET_BYTES_MAX)
            device = route(packet, networks)
            if device is not None and len(in_flight) < IN_FLIGHT_MAX:
                in_flight.append(Delayed(time.monotonic() + seconds, device, packet))
        while in_flight and in_flight[0].due <= time.monotonic():
            delayed = in_flight.popleft()
            os.write(delayed.device, delayed.packet)


if __name__ == "__main__":
    pairs = (argument.split("=") for argument in sys.argv[2:])
    main(float(sys.argv[1]), {create_device(name): IPv4Network(network) for name, network in pairs})
