"""What a row of an assessment records beyond an ordinary run: the reads beside its load, and what had not healed by its end."""

from __future__ import annotations

import msgspec

ROW_LOAD = "row"  # the `load_style` of a plan that records all this; the rows of earlier releases have none
ROW_READS = "row-reads"  # the checker that measures their reads
MEASURED_WORKLOADS = ("set", "write-once", "register")  # those whose rows measure stale reads


class SideRead(msgspec.Struct, omit_defaults=True):
    """A successful read of a set, beside the load. It is stored as the difference from its reader's previous read of that set.

    node   the reader's own node; its client may have sent the read to another one, such as the primary
    of     names the set, by the index of the acknowledgement of an add to it
    began  in ns since the start of the run
    """

    node: str
    of: int
    began: int
    gained: list[int] = []
    dropped: list[int] = []
