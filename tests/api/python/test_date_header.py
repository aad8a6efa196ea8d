"""SDKs correct their signing time by the Date header, so it follows the server's clock in both directions."""

import email.utils
import time

from harness.clock import Clock, needs_faketime
from harness.server import Server
from harness.wire import Wire


@needs_faketime
def test_the_date_follows_a_clock_that_steps_back(tmp_path):
    clock = Clock(tmp_path / "clock")
    with Server(env=clock.environment()) as server:

        def hours_ahead():
            """Of responses and errors on enough connections to meet every thread."""
            answers = [Wire(server).json(action, {}) for action in ("ListStreams", "NoSuchAction") * 10]
            dates = [email.utils.parsedate_to_datetime(answer.headers["date"]) for answer in answers]
            return {round((date.timestamp() - time.time()) / 3600) for date in dates}

        clock.set("+2h")
        assert hours_ahead() == {2}
        clock.set("+0")
        assert hours_ahead() == {0}
