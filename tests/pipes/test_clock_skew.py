"""A signature from a wrong clock is not reported as a missing permission."""

from __future__ import annotations

import contextlib
from pipes.stand_ins import StandIn, manifests, put
from pipes.test_connections import KEYS

from harness.kinesis import eventually

EXPIRED = "Signature expired: 20260131T120000Z is now earlier than 20260131T125500Z (20260131T130000Z - 5 min.)"
ERRORS = {
    "/skewed": "<Error><Code>RequestTimeTooSkewed</Code><Message>The difference is too large.</Message></Error>",
    "/denied": "<Error><Code>AccessDenied</Code><Message>Access Denied</Message></Error>",
    "/search": {"message": EXPIRED},
    "/": f"<ErrorResponse><Error><Code>SignatureDoesNotMatch</Code><Message>{EXPIRED}</Message></Error></ErrorResponse>",
}


def test_the_state_names_the_clock(kinesis, make_stream, start_pipe):
    stream = make_stream()
    put(kinesis, stream, {"id": 1})
    deny = lambda request: (403, {}, next(body for path, body in ERRORS.items() if request.path.startswith(path)))  # noqa: E731
    with contextlib.closing(StandIn(deny)) as aws:
        signed = {"endpoint": aws.url, "credentials": "keys"}
        targets = {
            "skewed": {"s3": {"bucket": "skewed", **signed}},
            "denied": {"s3": {"bucket": "denied", **signed}},
            "search": {"opensearch": {"url": f"{aws.url}/search", "index": "i", "aws": {"region": "r-1", "credentials": "keys"}}},
            "topic": {"sns": {"topicArn": "arn:aws:sns:us-east-1:000000000000:t", **signed}},
        }
        pipes = {f"{stream}-{name}": {"stream": stream, "to": to, "batch": {"window": "1ms"}} for name, to in targets.items()}
        pipe = start_pipe(manifests(pipes, keys=KEYS))
        for name in targets:
            advice = "check the credentials" if name == "denied" else "check the clock"
            state = lambda: pipe.log().replace("\n<", "<").rpartition(f"{stream}-{name}: ")[2].partition("\n")[0]  # noqa: B023, E731
            eventually(lambda: advice in state(), seconds=20, what=f"{advice} for {name}")  # noqa: B023
