"""The events of a run (phases, faults, endpoints, exits, lag), stored as one JSON object per line.

The history has only ops. Everything else that the report needs is written here immediately, so that it survives a killed run. `time` is in
ns since the start of the run, on the same clock as the history. The first line relates that to the wall clock.
"""

from __future__ import annotations

import os
from pathlib import Path

import msgspec

from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.events.base import Damaged, Emit, Event
from splitbrain.harness.core.events.codec import StoredEvent, decode_event, encode_event, mask_event
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.run import PhaseBegan, Started
from splitbrain.harness.core.secrets.masking import may_hold_secret
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.garbage import pause_collection
from splitbrain.harness.store.toml_file import MAX_NESTING, is_too_deep

_decode_json = msgspec.json.Decoder(StoredEvent).decode


class EventLog:
    """Appends to events.jsonl. `listeners` (the live view) get each event too, and `log` keeps all events so far."""

    def __init__(self, path: Path, origin_ns: int | None = None) -> None:
        self.origin_ns = clock.monotonic_ns() if origin_ns is None else origin_ns
        self._path = path
        self._fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
        self.listeners: list[Emit] = []
        self.log = Events()
        self.emit(Started(wall_ns=clock.time_ns(), pid=os.getpid()))

    def now(self) -> int:
        """Return the ns since the start of the run."""
        return clock.monotonic_ns() - self.origin_ns

    def emit(self, event: Event) -> None:
        """Record one event now."""
        line = msgspec.json.encode(encode_event(event) | {"time": self.now()}) + b"\n"
        stored = _decode_json(line)  # so the run sees its events exactly as a later check does
        if may_hold_secret(line):
            stored = mask_event(stored, type(event))
            line = msgspec.json.encode(stored) + b"\n"
        recorded = decode_event(stored)
        self.log.append(recorded, stored)
        try:
            while line:
                line = line[os.write(self._fd, line) :]
        except OSError as error:
            message = f"{self._path} cannot be written: {error.strerror}"
            raise SetupError(message, "what was written before is kept", "free some space") from error
        for listener in self.listeners:
            listener(recorded)

    def phase(self, name: str) -> None:
        """Record that a phase of the run begins."""
        self.emit(PhaseBegan(name))

    def close(self) -> None:
        os.close(self._fd)


@pause_collection()
def read_events(path: Path) -> Events:
    """Return the events of a stored run, or none if it has no such file. An incomplete last line is dropped.

    Any other line that cannot be read is replaced by an event `Damaged`, since it may have been a finding.
    """
    events = Events()
    torn_line = 0
    for number, line in enumerate(path.read_bytes().split(b"\n") if path.is_file() else (), 1):
        stored = _parse_line(line)
        if stored is None:
            torn_line = torn_line or (number if line else 0)
            continue
        if torn_line:  # only a later event shows that it was not a truncated end
            _add_damaged(events, path, torn_line)
            torn_line = 0
        event = decode_event(stored)
        if isinstance(event, Damaged):
            _add_damaged(events, path, number, event.kind)
        else:
            events.append(event, stored)
    return events


def _add_damaged(events: Events, path: Path, number: int, kind: str = "") -> None:
    event = Damaged(f"line {number} of {path.name} is damaged", kind, time=events.end)
    events.append(event, encode_event(event))


def _parse_line(line: bytes) -> StoredEvent | None:
    try:
        stored = _decode_json(line)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        return None
    if not isinstance(stored.get("event"), str) or not isinstance(stored.get("time"), int):
        return None
    # Counting brackets is a cheap upper bound on the depth.
    return None if line.count(b"[") + line.count(b"{") > MAX_NESTING and is_too_deep(stored) else stored
