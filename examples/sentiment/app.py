"""Adds a sentiment to each post: from -1, bad, to 1, good."""

import base64
import json
from typing import Any

from vaderSentiment.vaderSentiment import SentimentIntensityAnalyzer  # type: ignore

Json = dict[str, Any]

analyzer = SentimentIntensityAnalyzer()


def handler(event: Json, context: object) -> Json:
    return {"records": [judge(record) for record in event["records"]]}


def judge(record: Json) -> Json:
    post = json.loads(base64.b64decode(record["data"]))
    post["sentiment"] = analyzer.polarity_scores(post["text"])["compound"]
    data = base64.b64encode(json.dumps(post).encode()).decode()
    return {"recordId": record["recordId"], "result": "Ok", "data": data}
