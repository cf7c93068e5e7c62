"""A server's background work, such as saving or archiving, which an assessment has it do once on a copy, before a row's load.

A target that has some implements `HasChores`, and declares `CHORES` in its module `chores`.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple, Protocol, runtime_checkable

from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.records.chores import ChoreOutcome

CHORE_FAILED = "chore-failed"  # the type of the finding


class Chore(NamedTuple):
    """What one kind of background work is, and how its failure reads.

    name         its name in the file of --accept; unique among all targets
    work         what the server does, as in "it cannot archive its WAL"
    consequence  what follows if it keeps failing, as a clause
    error_line   finds a line of the log that says why it has failed
    local_cause  finds one that blames the server's own files, and so neither the network nor the copy's isolation
    action, cost  the fix for that cause, as in a `Risk`
    """

    name: str
    work: str
    consequence: str
    error_line: re.Pattern[str]
    local_cause: re.Pattern[str]
    action: str
    cost: str


@runtime_checkable
class HasChores(Protocol):
    """A target that can have a server do its background work."""

    async def do_chores(self, access: Access) -> Sequence[ChoreOutcome]:
        """Do each chore that this server is set up for. None may change what a later failure costs, whether it succeeds or fails."""
        ...
