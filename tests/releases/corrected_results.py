"""The API tests of the last release that expect a wrong result. `last_api.py` loads this file as a plugin of pytest.

A test belongs here only if the result of the release was a bug. Any other failure is a break: correct today's code instead.
Empty the list after each release.
"""

from __future__ import annotations

import pytest

#: The ID of each test, such as "api/python/test_tags.py::test_name", and why its expectation was wrong. An ID without
#: parameters stands for all of them.
CORRECTED: dict[str, str] = {
    "api/python/test_put_resource_policy.py::test_a_text_that_is_no_json_is_refused_in_awss_words": "AWS's message has a prefix",
    "api/python/test_wire.py::test_an_unknown_channel_is_not_found": "AWS's message has the ID and the account, not the ARN",
}

#: Tests whose result depends on the speed of the machine, also with the release's own binary, and why. They do not run.
#: Each needs a corrected copy among today's tests.
RACY: dict[str, str] = {}


def pytest_itemcollected(item: pytest.Item) -> None:
    """A listed test still runs, and must fail. So the list cannot excuse more than has changed."""
    reason = CORRECTED.get(item.nodeid) or CORRECTED.get(item.nodeid.partition("[")[0])
    if reason:
        item.add_marker(pytest.mark.xfail(reason=reason, strict=True))
    if race := RACY.get(item.nodeid):
        item.add_marker(pytest.mark.skip(reason=race))
