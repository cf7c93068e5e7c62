"""The base of all events, and the two kinds that stand for lines which this release cannot read.

A kind's `tag`, and the stored names of its fields, never change: stored runs and users' checkers rely on them. A field that some release
did not write has a default.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import ClassVar, Protocol

import msgspec


class Event(msgspec.Struct, frozen=True, kw_only=True, tag_field="event"):
    """Something that happened in a run, other than an operation. The log sets `time`, in ns since the start of the run.

    A kind may set these, to describe its stored form:
    optional  the fields that are not stored while they have their defaults
    inlined   the field, a record or a mapping, whose entries are stored as if they were the event's own
    """

    optional: ClassVar[tuple[str, ...]] = ()
    inlined: ClassVar[str] = ""

    time: int = 0

    @property
    def tag(self) -> str:
        """The stored name of its kind."""
        return str(self.__struct_config__.tag)


Emit = Callable[[Event], None]


class EventSink(Protocol):
    """Records a run's events; the store's `EventLog` is one."""

    def emit(self, event: Event, /) -> None: ...


class Damaged(Event, frozen=True, tag="damaged"):
    """Stands for a line that cannot be read, and may have been a finding. `kind` is the tag that it has, if that much is readable."""

    optional = ("kind",)

    says: str
    kind: str = ""


class UnknownEvent(Event, frozen=True):
    """An event of a kind that this release does not declare. It is never written."""

    kind: str

    @property
    def tag(self) -> str:
        return self.kind

    @property
    def says(self) -> str:
        """Why it cannot be read, as a `Damaged` event has that."""
        return f"the event `{self.kind}` is not one of this release"
