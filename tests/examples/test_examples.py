"""Each example runs to its end, and its table says what it should."""

from __future__ import annotations

import base64
import json
from pipes.programs import Postgres
from urllib.request import urlopen

import pytest

from examples import cards, clicks, logs, results, sentiment, weather
from examples.application import EXAMPLES, load


def test_the_function_and_people_agree_about_posts():
    results.check_sentiment(sentiment.run()[1])


def test_all_readings_are_in_files_and_all_storms_are_alerts():
    results.check_weather(weather.run()[1])


def test_most_frauds_become_alerts_and_few_other_payments():
    results.check_cards(cards.run()[1])


def test_each_visit_comes_as_far_as_its_clicks():
    results.check_clicks(clicks.run(seconds=0)[1])


@pytest.mark.parametrize("name", ["clicks", "logs", "sentiment"])
def test_a_handler_takes_the_samples_of_its_readme(name):
    lines = (EXAMPLES / name / "sample.jsonl").read_bytes().splitlines()
    records = [{"recordId": str(number), "data": base64.b64encode(line).decode()} for number, line in enumerate(lines)]
    changed = load(name, "app.py")["handler"]({"records": records}, None)["records"]
    added = {"clicks": "step", "logs": "status", "sentiment": "sentiment"}[name]
    assert [added in json.loads(base64.b64decode(result["data"])) for result in changed] == [True] * len(lines)


def test_the_page_shows_what_is_in_the_table():
    with Postgres() as database, clicks.dashboard(database) as url:
        database.query(clicks.TABLE)
        database.query("INSERT INTO clicks VALUES ('a', 'cart', '2024-01-03', 'mobile', 2)")
        with urlopen(f"{url}/data") as response:
            shown = json.load(response)
        assert shown["steps"] == [[0, 1], [1, 1], [2, 1], [3, 0], [4, 0]]
        assert shown["weeks"] == [["2024-01-01", 1, 0]]


# OpenSearch alone keeps two processors busy for a minute.
@pytest.mark.nightly
def test_the_search_finds_all_errors():
    results.check_logs(logs.run()[1])
