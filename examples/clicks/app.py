"""Gives each click the step of a purchase that it belongs to: from 0, looking around, to 4, bought."""

import base64
import json
from typing import Any

Json = dict[str, Any]

STEPS = {
    "product_view": 1,
    "add_to_cart": 2,
    "cart": 2,
    "shipping_details": 3,
    "payment_details": 3,
    "payment_error": 3,
    "purchase": 4,
}


def handler(event: Json, context: object) -> Json:
    return {"records": [add_step(record) for record in event["records"]]}


def add_step(record: Json) -> Json:
    click = json.loads(base64.b64decode(record["data"]))
    click["step"] = STEPS.get(click["event"], 0)
    return {"recordId": record["recordId"], "result": "Ok", "data": base64.b64encode(json.dumps(click).encode()).decode()}
