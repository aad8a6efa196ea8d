"""Make the pictures of the documentation: a shop's server under load that splits and merges shards by itself.

    tests/console/suite.sh --pictures

It takes about nine minutes.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
import time
from pathlib import Path

from playwright.sync_api import Page

from console.browser import chromium
from console.shop import Producer, Reader, Refuser, create_application
from harness import kinesis as k
from harness.server import Server

IMAGES = Path(__file__).parents[2] / "docs/images"
SIZE = {"width": 1280, "height": 860}
MIB = 1 << 20
# When the visitors of the shop come, and when some of them leave, in seconds.
RUSH, END_OF_RUSH, PICTURES = 60, 300, 540

MANIFESTS = """
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {{name: clicks}}
spec:
  shards: 2
  autoscaling:
    minShards: 2
    maxShards: 32
    behavior: {{scaleDown: {{stabilizationWindowSeconds: 60}}}}
---
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {{name: score-payments}}
spec: {{stream: payments, to: {{http: {{url: "{url}"}}}}}}
---
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {{name: orders-to-warehouse}}
spec: {{stream: orders, to: {{http: {{url: "{url}"}}}}}}
"""
# MiB/s.
OTHERS = {
    "payments": 0.2,
    "orders": 0.35,
    "searches": 0.6,
    "page-views": 0.45,
    "carts": 0.15,
    "emails": 0.1,
    "shipments": 0.08,
    "stock": 0.05,
    "prices": 0.04,
    "inventory": 0.04,
    "returns": 0.03,
    "logins": 0.02,
    "audit": 0.02,
    "reviews": 0.01,
}


def load(seconds: float) -> float:
    """The traffic of `clicks` in MiB/s."""
    if seconds < RUSH:
        return 1.2
    if seconds < END_OF_RUSH:
        return 1.2 + 5.8 * min(1, (seconds - RUSH) / 150)
    return max(4.5, 7 - (seconds - END_OF_RUSH) / 20)


def hot_share(seconds: float) -> float:
    """The share of one customer, whose script is broken."""
    return 0 if seconds < 360 else 1.3 / load(seconds)


def run_shop(server: Server) -> list[Producer | Reader]:
    kinesis = k.client(server)
    for name in OTHERS:
        kinesis.create_stream(StreamName=name, ShardCount=2 if name == "orders" else 1)
    for name in ("clicks", *OTHERS):
        k.wait_active(kinesis, name)
    began = time.monotonic()

    def since() -> float:
        return time.monotonic() - began

    producers = [Producer(server, "clicks", lambda: load(since()) * MIB, lambda: hot_share(since()))]
    producers += [Producer(server, name, lambda rate=rate: rate * MIB) for name, rate in OTHERS.items()]
    create_application(k.client(server, "dynamodb"), "billing", first_records(kinesis, "clicks"))
    threads = [*producers, *(Reader(server, name) for name in ("clicks", "orders", "searches", "page-views"))]
    for thread in threads:
        thread.start()
    kinesis.put_record(StreamName="payments", PartitionKey="customer-88", Data=b'{"payment": "p-90312", "amount": NaN}')
    return threads


def first_records(kinesis, stream: str) -> dict[str, str]:
    """Puts one record into each shard, and returns their sequence numbers."""
    numbers = {}
    for shard in kinesis.list_shards(StreamName=stream)["Shards"]:
        key = shard["HashKeyRange"]["StartingHashKey"]
        put = kinesis.put_record(StreamName=stream, Data=b"{}", PartitionKey="first", ExplicitHashKey=key)
        numbers[put["ShardId"]] = put["SequenceNumber"]
    return numbers


def take(page: Page, name: str, address: str, ready: str) -> None:
    page.goto(address)
    page.wait_for_selector(ready)
    page.wait_for_load_state("networkidle")
    for scheme in ("light", "dark"):
        page.emulate_media(color_scheme=scheme)
        # The next answer is drawn in the new colours.
        page.wait_for_timeout(500)
        path = IMAGES / f"console-{name}{'-dark' if scheme == 'dark' else ''}.png"
        page.screenshot(path=path)
        subprocess.run(["pngquant", "--force", "--strip", "--speed=1", "--output", path, path], check=True)
        print(f"{path.name}: {path.stat().st_size // 1024} KiB")


def take_all(server: Server) -> None:
    with chromium() as browser:
        page = browser.new_page(viewport=SIZE)
        console = f"{server.admin}/console"
        take(page, "streams", f"{console}/", "tbody a")
        take(page, "river", f"{console}/streams/clicks", ".reshard button")
        fullest = page.locator(".figures a", has_text="of shard").get_attribute("href")
        take(page, "shard", f"{server.admin}{fullest}", ".u-over")
        take(page, "records", f"{console}/streams/clicks/records?contains=checkout", ".record")
        take(page, "pipes", f"{console}/pipes", ".blocked-record .code")


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        refuser = Refuser("NaN")
        Path(folder, "shop.yaml").write_text(MANIFESTS.format(url=refuser.url))
        with Server("--manifests", folder, limits=True) as server:
            print(f"{server.admin}/console/ shows the shop; the pictures follow in {PICTURES} s", flush=True)
            threads = run_shop(server)
            time.sleep(PICTURES)
            take_all(server)
            for thread in threads:
                thread.stop()


if __name__ == "__main__":
    sys.exit(main())
