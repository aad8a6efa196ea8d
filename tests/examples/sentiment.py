"""4,200 real posts get a sentiment from a function, on their way into PostgreSQL.

Twenty people have rated each of them between -4 and 4. The table shows what the function says of the posts that they liked.
"""

from __future__ import annotations

import html
import tarfile
from pipes.programs import Postgres

from examples.application import EXAMPLES, dataset, on_this_machine, put
from harness.kinesis import eventually

SUMMARY = """
SELECT CASE WHEN rating < -1 THEN 'bad' WHEN rating <= 1 THEN 'neutral' ELSE 'good' END AS people,
       count(*), round(avg(sentiment)::numeric, 2)
FROM posts GROUP BY people ORDER BY avg(rating)
"""


def posts() -> list[tuple[str, dict]]:
    """By C.J. Hutto and E. Gilbert, in the source package of VADER (MIT licence)."""
    with dataset("vaderSentiment") as package:
        inner = next(member for member in package if member.name.endswith("hutto_ICWSM_2014.tar.gz"))
        with tarfile.open(fileobj=package.extractfile(inner)) as research:
            lines = research.extractfile("hutto_ICWSM_2014/tweets_GroundTruth.txt").read().decode()
    rows = (line.split("\t") for line in lines.splitlines())
    return [(number, {"id": int(number), "rating": float(rating), "text": html.unescape(text)}) for number, rating, text in rows]


def run(serve=on_this_machine) -> tuple[list[str], list[tuple]]:
    with Postgres() as database:
        database.query((EXAMPLES / "sentiment/schema.sql").read_text())
        with serve("sentiment", {"postgresql://app@database/app": database.url}) as kinesis:
            total = put(kinesis, "posts", posts())
            eventually(lambda: database.query("SELECT count(*) FROM posts") == [(total,)], seconds=120, what="all posts")
        return ["people say", "posts", "the function says"], database.query(SUMMARY)
