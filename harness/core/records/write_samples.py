"""What the reads after a fault found, as a run's events store it."""

from __future__ import annotations

import msgspec

IS_SAMPLING = "is sampling"  # a key in the session of a client that takes one sample, and is then closed


class WriteSample(msgspec.Struct):
    """One round of sampling reads. A write is given by the index of its acknowledgement, and times are in ns.

    present      the writes that all answering nodes showed
    missing      those that none of them showed
    is_complete  every node answered
    """

    began: int
    ended: int
    present: list[int]
    missing: list[int]
    is_complete: bool
