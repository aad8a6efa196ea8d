"""Generates card payments.

python payments.py history    January without fraud, as one JSON list, for the model
python payments.py            February with fraud, one payment a line, for the stream
"""

import json
import sys
from datetime import datetime, timedelta
from random import Random

CARDS = 200
MALLORCA, NEW_YORK = (39.6, 2.9), (40.7, -74.0)
#: The hours of the day, how many times the owner's usual amount, and the place, unless it is the owner's home.
FRAUDS = {
    "stolen card abroad": ((8, 24), (1, 10), NEW_YORK),
    "orders at night": ((0, 5), (2, 12), None),
    "test of a stolen number": ((0, 24), (0.005, 0.02), NEW_YORK),
}


def payments(month: int, frauds: int) -> list[tuple[str, dict[str, object]]]:
    """The payments of a month, each with its kind. They are the same in each run."""
    random = Random(month)
    found: list[tuple[str, dict[str, object]]] = []

    def pay(kind: str, card: int, day: int, hour: float, times: float, place: tuple[float, float] | None = None) -> None:
        owner = Random(card)
        usual, home = owner.uniform(15, 60), (owner.uniform(47, 54), owner.uniform(7, 14))
        latitude, longitude = (round(random.gauss(degrees, 0.1), 3) for degrees in place or home)
        time = (datetime(2026, month, 1) + timedelta(days=day, hours=hour)).isoformat(timespec="seconds")
        payment = {"card": f"card-{card}", "time": time, "amount": round(usual * times, 2)}
        found.append((kind, {**payment, "latitude": latitude, "longitude": longitude}))

    for card in range(CARDS):
        holiday = range(10, 17) if random.random() < 0.3 else ()
        for day in range(28):
            kind, place = ("on holiday", MALLORCA) if day in holiday else ("everyday", None)
            for _ in range(random.choice((0, 1, 1, 2, 3))):
                pay(kind, card, day, random.gauss(15, 3.5), random.lognormvariate(0, 0.6), place)
    for kind, (hours, times, place) in FRAUDS.items():
        for _ in range(frauds):
            pay(kind, random.randrange(CARDS), random.randrange(28), random.uniform(*hours), random.uniform(*times), place)
    found.sort(key=lambda each: str(each[1]["time"]))
    return [(kind, {"id": str(number), **payment}) for number, (kind, payment) in enumerate(found)]


if __name__ == "__main__":
    if sys.argv[1:] == ["history"]:
        print(json.dumps([payment for _, payment in payments(month=1, frauds=0)]))
    else:
        for _, payment in payments(month=2, frauds=40):
            print(json.dumps(payment))
