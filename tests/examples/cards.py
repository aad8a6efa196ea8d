"""A model has learned from a month of card payments, judges the next month, and unusual payments become alerts.

The payments are generated, with three kinds of fraud among them. The table shows how many of each kind became alerts.
"""

from __future__ import annotations

import json
from collections import Counter
from pipes.programs import Alertmanager

from examples.application import load, on_this_machine, put
from harness.kinesis import eventually

GENERATOR = load("cards", "payments.py")
FRAUDS, payments = GENERATOR["FRAUDS"], GENERATOR["payments"]


def run(serve=on_this_machine) -> tuple[list[str], list[tuple]]:
    history = json.dumps([payment for _, payment in payments(month=1, frauds=0)])
    judged = payments(month=2, frauds=40)
    # The shard keeps the order, so all payments have been judged when there is an alert for this one.
    last = {**judged[-1][1], "id": "last", "amount": 9999, "latitude": 0, "longitude": 0}
    with Alertmanager() as alertmanager:
        addresses = {"http://alertmanager:9093": alertmanager.url}
        with serve("cards", addresses, {"history.json": history}) as kinesis:
            put(kinesis, "payments", [(payment["card"], payment) for _, payment in judged])
            put(kinesis, "payments", [(last["card"], last)])
            eventually(lambda: "last" in {alert["payment"] for alert in alertmanager.alerts()}, seconds=120, what="all alerts")
        alerts = {alert["payment"] for alert in alertmanager.alerts()}
    total = Counter(kind for kind, _ in judged)
    found = Counter(kind for kind, payment in judged if payment["id"] in alerts)
    rows = [(kind, total[kind], found[kind], f"{found[kind] / total[kind]:.0%}") for kind in ("everyday", "on holiday", *FRAUDS)]
    return ["payments", "number", "alerts", "share"], rows
