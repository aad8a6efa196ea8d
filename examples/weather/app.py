"""Makes an alert of a reading."""

import base64
import json
from typing import Any

Json = dict[str, Any]


def handler(event: Json, context: object) -> Json:
    return {"records": [warn(record) for record in event["records"]]}


def warn(record: Json) -> Json:
    reading = json.loads(base64.b64decode(record["data"]))
    alert = {
        "labels": {"alertname": "Storm", "airport": reading["origin"], "time": reading["time_hour"]},
        "annotations": {"summary": f"Gusts of {reading['wind_gust']:.0f} mph at {reading['origin']}"},
    }
    return {"recordId": record["recordId"], "result": "Ok", "data": base64.b64encode(json.dumps(alert).encode()).decode()}
