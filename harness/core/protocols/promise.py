"""The consistency models that a target holds its system to, each with its source in the system's manual.

A system is invalid only if it breaks a promise of its own manual. One table per target selects the expected model of a run, and `splitbrain
show TARGET` prints the same table.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

TRANSACTIONS = "transactions"  # workloads whose operations span several keys
OBJECTS = "objects"  # all other workloads: registers, sets, counters, queues, locks, logs


class Promise(NamedTuple):
    """One row of `Target.promises`.

    of      which workloads it covers: TRANSACTIONS, OBJECTS, the name of a workload, or a tuple of such names
    model   a name that --consistency accepts; "" means the workload's own model
    source  the place in the system's manual: a URL, or a title and a section
    says    what the manual promises there and what it does not, in a sentence or two
    when    option -> its value, or a tuple of values; the row applies if all match (`Target.settings`)
    waived  True if these options deliberately give up the model, but runs still expect it; an invalid verdict then repeats `says`

    `overwrites` is for list-append: True if clients append by reading a list and writing it back, and these options allow lost updates.
    `loses_writes` is True if a waived row's options give up durability, which affects every workload, unless nothing disturbed the run.
    `ends_at_failover` is True if a primary that has been replaced may answer with old data. An assessment then only measures such reads.
    """

    of: str | tuple[str, ...]
    model: str
    source: str
    says: str = ""
    when: Mapping[str, Any] = {}
    waived: bool = False
    overwrites: bool = False
    loses_writes: bool = False
    ends_at_failover: bool = False

    @property
    def subjects(self) -> tuple[str, ...]:
        """`of` as a tuple."""
        return _as_tuple(self.of)

    def applies(self, settings: Mapping[str, Any]) -> bool:
        """Return whether these settings meet every condition of `when`."""
        return all(settings.get(name) in _as_tuple(wanted) for name, wanted in self.when.items())

    def format_condition(self) -> str:
        """Format `when` as users write options: `reads=any isolation=a|b`."""
        return " ".join(f"{name}={'|'.join(map(_format_value, _as_tuple(wanted)))}" for name, wanted in self.when.items())


def select_promise(promises: Sequence[Promise], settings: Mapping[str, Any], *subjects: str) -> Promise | None:
    """Return the first row that covers one of the subjects and applies to the settings, or None."""
    return next((promise for promise in promises if set(promise.subjects) & set(subjects) and promise.applies(settings)), None)


def _as_tuple(wanted: Any) -> tuple[Any, ...]:
    return wanted if isinstance(wanted, tuple) else (wanted,)


def _format_value(value: Any) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value) or '""'
