"""What the table of each example must say, on this machine and on a cluster."""

from __future__ import annotations

from collections import Counter

from examples import cards, clicks, logs, sentiment, weather


def check_sentiment(rows: list[tuple]) -> None:
    assert [row[0] for row in rows] == ["bad", "neutral", "good"], rows
    assert sum(row[1] for row in rows) == len(sentiment.posts()), rows
    judged = [row[2] for row in rows]
    assert judged == sorted(judged), rows


def check_weather(rows: list[tuple]) -> None:
    assert [row[0] for row in rows] == ["EWR", "JFK", "LGA"], rows
    assert sum(row[1] for row in rows) == len(weather.readings()), rows
    assert sum(row[-1] for row in rows) > 0, rows


def check_cards(rows: list[tuple]) -> None:
    shares = {kind: alerts / number for kind, number, alerts, _ in rows}
    assert shares["everyday"] < 0.01, rows
    assert all(shares[fraud] > 0.5 for fraud in cards.FRAUDS), rows


def check_clicks(rows: list[tuple]) -> None:
    data = [click for _, click in clicks.clicks()]
    assert sum(rows[0][1:]) == len({click["session_id"] for click in data}), rows
    assert sum(rows[-1][1:]) == len({click["session_id"] for click in data if click["event"] == "purchase"}), rows


def check_logs(rows: list[tuple]) -> None:
    errors = Counter(line.split()[6] for line in logs.lines() if '" 503 ' in line)
    assert {row[0]: row[1] for row in rows} == errors, rows
