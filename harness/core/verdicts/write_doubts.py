"""Why a run's final reads may not tell the fate of its writes, as its events store it."""

from __future__ import annotations

from typing import Any

import msgspec

ARRIVING = "still-arriving"  # missing data was still coming in when the wait ended
INCOMPLETE = "incomplete-read"  # the final reads succeeded, but something may hide data from them
CONFLICT = "conflicting-evidence"  # the final reads show writes that other evidence lacks
EXPIRY = "expired"  # retention or compaction may have removed them


class WriteDoubt(msgspec.Struct):
    """An observation that leaves writes undecided.

    kind  ARRIVING and INCOMPLETE concern the writes that the final reads lack, and CONFLICT those that they show
    says  what was observed, as a clause
    hint  what to do about it
    keys  the history's keys that it concerns; empty if they are not known
    """

    kind: str
    says: str
    hint: str = ""
    keys: list[Any] = []
