"""The events of one run, for reading."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, TypeVar, overload

from splitbrain.harness.core.events.base import Damaged, Event
from splitbrain.harness.core.events.codec import StoredEvent, decode_event, encode_event, get_fields
from splitbrain.harness.core.events.run import PhaseBegan, Started

A = TypeVar("A", bound=Event)
B = TypeVar("B", bound=Event)
C = TypeVar("C", bound=Event)
D = TypeVar("D", bound=Event)
E = TypeVar("E", bound=Event)
GivenEvents = Iterable[Event | Mapping[str, Any]]  # what a public class takes: users give dicts


class _UsersView(list[StoredEvent]):
    """The events as dicts. It knows their typed form, so that they are not decoded again when they come back from a public class."""

    source: Events


class Events:
    """The events of a run, in the order of its log. Each is decoded once. One thread may append while others read.

    A kind that is asked for may be a base class, such as `NodeExit`.
    """

    def __init__(self, events: GivenEvents = ()) -> None:
        self._events: list[Event] = []
        self._by_kind: dict[type[Event], list[Any]] = {}
        self._stored = _UsersView()
        self._stored.source = self
        for event in events:
            if isinstance(event, Event):
                self.append(event, encode_event(event))
            else:
                self.append(decode_event(event), dict(event))

    @classmethod
    def of(cls, events: GivenEvents) -> Events:
        """Return the typed form of what a public class was given, without a conversion if there is one already."""
        if isinstance(events, _UsersView) and len(events) == len(events.source):  # otherwise the user has added some
            return events.source
        return events if isinstance(events, Events) else cls(events)

    def append(self, event: Event, stored: StoredEvent) -> None:
        """Add an event, given in both its forms."""
        self._stored.append(stored)
        self._events.append(event)
        self._by_kind.setdefault(type(event), []).append(event)

    def __len__(self) -> int:
        return len(self._events)

    def __iter__(self) -> Iterator[Event]:
        return iter(self._events)

    @property
    def end(self) -> int:
        """The time of the last event, or 0."""
        return self._events[-1].time if self._events else 0

    @property
    def phase_starts(self) -> dict[str, int]:
        """The time at which each phase began. A run goes through none twice."""
        return {event.phase: event.time for event in self.select(PhaseBegan)}

    @property
    def wall_origin_ns(self) -> int | None:
        """The Unix time at which the run's clock began, or None if that is not recorded."""
        return next((start.wall_ns - start.time for start in self.select(Started) if start.wall_ns is not None), None)

    @overload
    def select(self, a: type[A], /) -> list[A]: ...
    @overload
    def select(self, a: type[A], b: type[B], /) -> list[A | B]: ...
    @overload
    def select(self, a: type[A], b: type[B], c: type[C], /) -> list[A | B | C]: ...
    @overload
    def select(self, a: type[A], b: type[B], c: type[C], d: type[D], /) -> list[A | B | C | D]: ...
    @overload
    def select(self, a: type[A], b: type[B], c: type[C], d: type[D], e: type[E], /) -> list[A | B | C | D | E]: ...
    def select(self, *kinds: type[Event]) -> list[Any]:
        """Return the events of these kinds, in order."""
        return list(self._find(kinds))

    def first(self, kind: type[A]) -> A | None:
        """Return the first event of a kind, or None."""
        found: list[A] = self._find((kind,))
        return found[0] if found else None

    def last(self, kind: type[A]) -> A | None:
        """Return the last event of a kind, or None."""
        found: list[A] = self._find((kind,))
        return found[-1] if found else None

    def has(self, *kinds: type[Event]) -> bool:
        """Return whether there is an event of any of these kinds."""
        return any(issubclass(kind, kinds) for kind in list(self._by_kind))

    def has_damaged(self, kind: type[Event]) -> bool:
        """Return whether an event has the tag of this kind, but does not fit it."""
        return any(event.kind == kind.__struct_config__.tag for event in self.select(Damaged))

    def _find(self, kinds: tuple[type[Event], ...]) -> list[Any]:
        present = [kind for kind in list(self._by_kind) if issubclass(kind, kinds)]  # a copy, since another thread may add a kind
        if len(present) > 1:
            return [event for event in self._events if type(event) in present]
        return self._by_kind[present[0]] if present else []

    def copy(self, start: int = 0) -> Events:
        """Return the events so far from this position on. Later ones are not added to the copy."""
        copied = Events()
        for event, stored in zip(self._events[start:], self._stored[start:], strict=False):
            copied.append(event, stored)
        return copied

    def select_with_fields(self, kind: type[A]) -> list[tuple[A, dict[str, Any]]]:
        """Return the events of a kind, each with its fields as they were stored. Use those only to show them, or to pass them on."""
        pairs = zip(self._events, self._stored, strict=False)
        return [(event, get_fields(stored)) for event, stored in pairs if isinstance(event, kind)] if self.has(kind) else []

    def rewrite(self, transform: Callable[[StoredEvent], StoredEvent]) -> Events:
        """Return the events with the stored form of each transformed, such as by other names for the nodes."""
        return Events(map(transform, self._stored))

    def for_users(self) -> list[StoredEvent]:
        """Return the events as the dicts that the manual promises to users' checkers and panels. Our own code only passes them on."""
        return self._stored
