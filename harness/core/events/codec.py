"""Converts between typed events and their stored form, the dicts that events.jsonl holds and users' code gets."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any

import msgspec

from splitbrain.harness.core.events import (
    cluster,
    exits,
    faults,
    load,
    messages,
    primaries,
    projects,
    recovery,
    replicas,
    run,
    status,
    subject,
)
from splitbrain.harness.core.events.base import Damaged, Event, UnknownEvent
from splitbrain.harness.core.secrets.masking import mask_data

StoredEvent = dict[str, Any]

FAMILIES = (cluster, exits, faults, load, messages, primaries, projects, recovery, replicas, run, status, subject)
UNMASKED_FIELDS = ("event", "phase", "model")  # the verdict depends on them, and they hold only Splitbrain's own words


def _list_kinds() -> Iterator[type[Event]]:
    yield Damaged
    for family in FAMILIES:
        for value in vars(family).values():
            if isinstance(value, type) and issubclass(value, Event) and not value.__subclasses__():
                yield value


KINDS = {str(kind.__struct_config__.tag): kind for kind in _list_kinds()}


def encode_event(event: Event) -> StoredEvent:
    """Return the stored form of an event. A value that JSON lacks, such as one from a target, becomes text."""
    stored: StoredEvent = {"time": event.time}
    for name, value in msgspec.to_builtins(event, enc_hook=str).items():
        stored |= value if name == event.inlined else {name: value}
    for name, stored_name, default in _list_optional_fields(type(event)):
        if getattr(event, name) == default:
            del stored[stored_name]
    return stored


@cache
def _list_optional_fields(kind: type[Event]) -> list[tuple[str, str, object]]:
    """Return the name, the stored name and the default of each."""
    fields = {field.name: field for field in msgspec.structs.fields(kind)} if kind.optional else {}
    optional = (fields[name] for name in kind.optional)
    return [(each.name, each.encode_name, each.default_factory() if callable(each.default_factory) else each.default) for each in optional]


def decode_event(stored: Mapping[str, Any]) -> Event:
    """Return the typed form of an event, or `Damaged` if it does not fit its kind."""
    tag, time = stored.get("event"), stored.get("time", 0)
    if isinstance(time, float):  # in a dict that a user has built
        return decode_event({**stored, "time": round(time)})
    if not isinstance(tag, str) or not isinstance(time, int):
        return Damaged("an event is damaged")
    kind = KINDS.get(tag)
    if kind is None:
        return UnknownEvent(tag, time=time)
    try:
        return msgspec.convert(_nest_inlined(stored, kind) if kind.inlined else stored, kind)
    except msgspec.ValidationError:
        return Damaged(f"an event `{tag}` is damaged", tag, time=time)


def _nest_inlined(stored: Mapping[str, Any], kind: type[Event]) -> StoredEvent:
    entries = dict(stored)
    own = {name: entries.pop(name) for name in ("event", *kind.__struct_encode_fields__) if name in entries and name != kind.inlined}
    return {**own, kind.inlined: entries}


def get_fields(stored: Mapping[str, Any]) -> dict[str, Any]:
    """Return what a stored event has besides its time and its tag."""
    return {name: value for name, value in stored.items() if name not in ("time", "event")}


def mask_event(stored: StoredEvent, kind: type[Event]) -> StoredEvent:
    """Mask the secrets in a stored event. The words that its kind declares stay, since it would not fit that kind without them."""
    masked: StoredEvent = mask_data(stored, keep=_collect_declared_words(kind))
    return masked | {name: stored[name] for name in UNMASKED_FIELDS if name in stored}


@cache
def _collect_declared_words(kind: type[Event]) -> frozenset[str]:
    """Return the names of the fields, the tags, and the values of the enumerations in a kind and in the records that it carries."""
    words: set[str] = set()
    pending: list[object] = [msgspec.json.schema(kind)]
    while pending:
        part = pending.pop()
        if isinstance(part, dict):
            words.update(part.get("properties", ()), part.get("enum", ()))
            pending += part.values()
        elif isinstance(part, list):
            pending += part
    return frozenset(words)
