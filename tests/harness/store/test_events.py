"""Reading events back from a file that is complete, truncated, or damaged in the middle."""

import pytest

from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.events.run import PhaseBegan
from splitbrain.harness.store.events import EventLog, read_events


@pytest.fixture
def stored(tmp_path):
    path = tmp_path / "events.jsonl"
    log = EventLog(path)
    for name in ("healthy", "fault", "heal"):
        log.emit(PhaseBegan(name))
    log.emit(NotRecovered("n1", waited_s=5.0, says="it is down"))
    log.close()
    return path


def read_event_kinds(path):
    return [event["event"] for event in read_events(path)]


def test_truncated_last_line_is_dropped(stored):
    stored.write_bytes(stored.read_bytes()[:-5])
    assert read_event_kinds(stored) == ["start", "phase", "phase", "phase"]


@pytest.mark.parametrize("damage", [b"{torn", b"[]", b'{"time": 1}', b"\xff\xfe", b'{"time": "x", "event": "phase"}'])
def test_damaged_line_becomes_event_and_later_events_are_kept(stored, damage):
    lines = stored.read_bytes().split(b"\n")
    lines[2] = damage
    stored.write_bytes(b"\n".join(lines))
    assert read_event_kinds(stored) == ["start", "phase", "damaged", "phase", "not-recovered"]
    assert read_events(stored)[2]["says"] == "line 3 of events.jsonl is damaged"


def test_missing_file_gives_no_events(tmp_path):
    assert read_events(tmp_path / "events.jsonl") == []
