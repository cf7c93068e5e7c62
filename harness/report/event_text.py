"""What the reports show of any event, whatever its kind. That includes the kinds that this release does not declare."""

from __future__ import annotations

from typing import NamedTuple

from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.events.collection import Events


class EventText(NamedTuple):
    """An event with its `node` and its message, each "" if it has none, and all its stored `fields` as `name=value, ...`."""

    event: Event
    node: str
    says: str
    fields: str


def list_event_texts(events: Events) -> list[EventText]:
    """Return the text of each event, in order."""
    texts = []
    for event, fields in events.select_with_fields(Event):
        listed = ", ".join(f"{name}={value}" for name, value in fields.items())
        texts.append(EventText(event, str(fields.get("node") or ""), str(fields.get("says") or ""), listed))
    return texts
