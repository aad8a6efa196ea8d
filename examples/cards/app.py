"""Makes an alert of each unusual payment, and drops the others. The model learns from `history.json` when the function starts."""

import base64
import json
import math
from collections import defaultdict
from pathlib import Path
from statistics import median
from typing import Any

from sklearn.ensemble import IsolationForest  # type: ignore

Json = dict[str, Any]

history = json.loads(Path(__file__).with_name("history.json").read_text())
habits: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
for payment in history:
    for name in ("amount", "latitude", "longitude"):
        habits[payment["card"]][name].append(payment[name])
usual = {card: {name: median(values) for name, values in habit.items()} for card, habit in habits.items()}


def features(payment: Json) -> list[float]:
    """How the payment differs from the usual ones with its card, and its hour."""
    own = usual[payment["card"]]
    north, east = payment["latitude"] - own["latitude"], payment["longitude"] - own["longitude"]
    return [math.log(payment["amount"] / own["amount"]), math.log1p(math.hypot(north, east)), int(payment["time"][11:13])]


model = IsolationForest(contamination=0.005, random_state=1).fit([features(payment) for payment in history])


def handler(event: Json, context: object) -> Json:
    payments = [json.loads(base64.b64decode(record["data"])) for record in event["records"]]
    verdicts = model.predict([features(payment) for payment in payments])
    return {"records": [answer(*each) for each in zip(event["records"], payments, verdicts, strict=True)]}


def answer(record: Json, payment: Json, verdict: int) -> Json:
    if verdict == 1:
        return {"recordId": record["recordId"], "result": "Dropped"}
    alert = {
        "labels": {"alertname": "UnusualPayment", "card": payment["card"], "payment": payment["id"]},
        "annotations": {"summary": f"{payment['amount']:.2f} € at {payment['time']}"},
    }
    return {"recordId": record["recordId"], "result": "Ok", "data": base64.b64encode(json.dumps(alert).encode()).decode()}
