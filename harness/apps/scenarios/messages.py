"""Turns the entries of the relay's log into messages."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from splitbrain.harness.apps.scenarios.stores.changes import Store
from splitbrain.harness.store.trials import Message, Point


def append_message(messages: list[Message], entry: Mapping[str, Any], origin: float, stores: Mapping[str, Store]) -> Message:
    """Append an entry to the messages of one trial or request, and return it. Times count from `origin`, on the relay's clock."""
    key = (entry["sender"], entry["receiver"], entry["name"], entry["on"])
    earlier = (each.point for each in reversed(messages))
    occurrence = next((each.occurrence for each in earlier if (each.sender, each.receiver, each.name, each.on) == key), 0) + 1
    traits = list(entry["traits"])
    if entry["values"]:
        traits.append("by_value")
    if entry["background"]:
        traits.append("background")
    answered_s = entry["answered"] and round(entry["answered"] - origin, 4)
    message = Message(Point(*key, occurrence), round(entry["at"] - origin, 4), answered_s, entry["answer"], traits)
    message.fault = entry.get("fault", "")
    message.meanings = entry["meanings"]
    message.reads = entry["reads"]
    message.writes = entry["writes"]
    message.delivery_id = entry["delivery_id"]
    message.statement = entry.get("statement", "")
    message.keys = entry.get("keys", [])
    message.words = entry.get("words")
    message.digest = entry.get("digest", "")
    if (store := stores.get(entry["receiver"])) and not store.views.isdisjoint(message.reads):
        message.reads = ["*"]
    messages.append(message)
    return message
