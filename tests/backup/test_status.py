"""The age of the newest restore point, in the status of a server."""

import re

from harness import kinesis as k


def test_the_status_has_the_age_of_the_newest_point(site):
    site.start()
    command = ("status", "--endpoint-url", site.server.endpoint)
    k.eventually(lambda: re.search(r"\n\nNewest restore point: \d+ s ago\n$", site.run(*command).stdout), what="the age")
