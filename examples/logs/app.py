"""Makes a document of each line in the Common Log Format, as Apache and nginx write it and Fluent Bit sends it."""

import base64
import json
import re
from datetime import datetime
from typing import Any

Json = dict[str, Any]

LINE = re.compile(
    r"(?P<client>\S+) \S+ \S+ \[(?P<time>.+?)\] "
    r'"(?P<method>\S+) (?P<path>\S+) [^"]*" (?P<status>\d+) (?P<bytes>\d+|-)'
)


def handler(event: Json, context: object) -> Json:
    return {"records": [parse(record) for record in event["records"]]}


def parse(record: Json) -> Json:
    line = json.loads(base64.b64decode(record["data"]))["log"]
    document = base64.b64encode(json.dumps(fields(line)).encode()).decode()
    return {"recordId": record["recordId"], "result": "Ok", "data": document}


def fields(line: str) -> Json:
    match = LINE.match(line)
    if not match:
        return {"message": line}
    found = match.groupdict()
    return {
        "@timestamp": datetime.strptime(found.pop("time"), "%d/%b/%Y:%H:%M:%S %z").isoformat(),
        **found,
        "status": int(found["status"]),
        "bytes": int(found["bytes"].replace("-", "0")),
    }
