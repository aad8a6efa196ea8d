"""What the runner knows about a part of the tests. `parts.py` lists the parts."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass, field

#: The exit status of a part that cannot run on this machine. The last line of its output says why.
SKIPPED = 77


class Stage(enum.Enum):
    #: `make test`, which is also the first half of `.ci/run`.
    TEST = enum.auto()
    #: The second half of `.ci/run`.
    CI = enum.auto()
    #: The three nightly runs.
    DATA = enum.auto()
    CLUSTER = enum.auto()
    COMPATIBILITY = enum.auto()
    RELEASE = enum.auto()


class Lane(enum.Enum):
    """What a part keeps busy."""

    #: All cores: no other test runs at the same time.
    CPU = enum.auto()
    #: About one core, for example with servers that often wait for a disk or a clock.
    WAITING = enum.auto()
    #: About one core, with a Kubernetes cluster. One such part runs at a time.
    CLUSTER = enum.auto()
    #: The network. One such part runs at a time, also beside a compiler.
    INSTALL = enum.auto()


@dataclass(frozen=True)
class Share:
    """The tests of a part that one stage runs."""

    #: How long they may take on two cores, in their lane and with a filled cache. A release check has no budget.
    budget_seconds: int | None
    #: Added to the command of the part. `PART=NAME` adds nothing.
    arguments: str = ""


@dataclass(frozen=True)
class Part:
    name: str
    #: For bash, in the root of the repository.
    command: str
    lane: Lane = Lane.CPU
    #: Git pathspecs of everything that can change the result. A part without inputs only prepares: it runs when a part that needs
    #: it runs, and before all tests.
    inputs: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()
    #: `make check` runs the group `check`. `make test PART=GROUP` runs any group.
    group: str = ""
    stages: Mapping[Stage, Share] = field(default_factory=dict)
    #: Git pathspecs of what the part is meant to test. The second half of `.ci/run` skips the part if it has passed with the same
    #: subject. Without a subject, it always runs.
    subject: tuple[str, ...] = ()
    #: Of a part that only prepares, after an edit in a crate of the storage layer. Other parts get that of their share.
    budget_seconds: int | None = None
    #: Other users skip it.
    needs_root: bool = False
