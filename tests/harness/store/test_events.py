"""Reading events back from a file that is complete, truncated, or damaged in the middle."""

import json
import tarfile
from pathlib import Path

import pytest

from splitbrain.harness.core.events.base import Damaged, Event, UnknownEvent
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.events.run import PhaseBegan
from splitbrain.harness.store.events import EventLog, read_events
from tests.checkers.corpora import CORPORA

ARCHIVES = [Path(__file__).parents[2] / "former" / "store-a617d447.tgz", *sorted(CORPORA.with_name("released").glob("runs-*.tgz"))]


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
    return [event["event"] for event in read_events(path).for_users()]


def test_truncated_last_line_is_dropped(stored):
    stored.write_bytes(stored.read_bytes()[:-5])
    assert read_event_kinds(stored) == ["start", "phase", "phase", "phase"]


@pytest.mark.parametrize("damage", [b"{torn", b"[]", b'{"time": 1}', b"\xff\xfe", b'{"time": "x", "event": "phase"}'])
def test_damaged_line_becomes_event_and_later_events_are_kept(stored, damage):
    lines = stored.read_bytes().split(b"\n")
    lines[2] = damage
    stored.write_bytes(b"\n".join(lines))
    assert read_event_kinds(stored) == ["start", "phase", "damaged", "phase", "not-recovered"]
    assert read_events(stored).for_users()[2]["says"] == "line 3 of events.jsonl is damaged"


@pytest.mark.parametrize("fields", ['"node": "n1"', '"node": "n1", "waited_s": "long", "says": ""'])
def test_an_event_that_does_not_fit_its_kind_is_damaged_even_as_the_last_line(stored, fields):
    with stored.open("a") as file:
        file.write(f'{{"time": 1, "event": "not-recovered", {fields}}}\n')
    damaged = read_events(stored).last(Event)
    assert (damaged.tag, damaged.says, damaged.kind) == ("damaged", "line 6 of events.jsonl is damaged", "not-recovered")


def test_unknown_kinds_and_fields_are_kept_for_users(stored):
    lines = [{"time": 1, "event": "newer", "says": "hello"}, {"time": 2, "event": "phase", "phase": "end", "newer": True}]
    stored.write_text("".join(json.dumps(line) + "\n" for line in lines))
    assert list(read_events(stored)) == [UnknownEvent("newer", time=1), PhaseBegan("end", time=2)]
    assert read_events(stored).for_users() == lines


@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda path: path.stem)
def test_every_event_of_an_earlier_release_fits_its_kind(archive, tmp_path):
    with tarfile.open(archive) as opened:
        logs = [opened.extractfile(member).read() for member in opened if member.isfile() and member.name.endswith("events.jsonl")]
    assert logs
    for log in logs:
        (tmp_path / "events.jsonl").write_bytes(log)
        events = read_events(tmp_path / "events.jsonl")
        assert events.select(Damaged, UnknownEvent) == []
        assert events.for_users() == [json.loads(line) for line in log.splitlines()]


def test_missing_file_gives_no_events(tmp_path):
    assert read_events(tmp_path / "events.jsonl").for_users() == []
