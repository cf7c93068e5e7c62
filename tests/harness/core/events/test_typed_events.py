"""Each kind of event keeps its stored form, and `Events` finds them.

event_samples.jsonl has one stored line of each kind, with all its fields. Write a new one by hand, and never change a name in an old one.
"""

import json
import pickle
import re
from pathlib import Path

import msgspec
import pytest

import splitbrain as sb
from splitbrain.harness.core.events.base import Event, UnknownEvent
from splitbrain.harness.core.events.cluster import Nodes
from splitbrain.harness.core.events.codec import KINDS, decode_event, encode_event
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.exits import ExitByOthers, NodeExit, UnexpectedExit
from splitbrain.harness.core.events.projects import Launches
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.events.run import PhaseBegan, Warned
from splitbrain.harness.core.events.subject import Promised
from splitbrain.harness.core.secrets.masking import register_secrets
from splitbrain.harness.store.events import EventLog, read_events
from splitbrain.harness.store.results import Results

LINES = {json.loads(line)["event"]: line for line in Path(__file__).with_name("event_samples.jsonl").read_text().splitlines()}


def list_default_fields(record):
    defaults = {
        each.name: each.default_factory() if callable(each.default_factory) else each.default for each in msgspec.structs.fields(record)
    }
    return [name for name, default in defaults.items() if getattr(record, name) == default]


def list_final_classes(cls):
    return [final for each in cls.__subclasses__() for final in list_final_classes(each)] or [cls]


def test_each_declared_kind_has_its_own_tag_and_a_sample():
    assert set(KINDS.values()) == set(list_final_classes(Event)) - {UnknownEvent}
    assert LINES.keys() == KINDS.keys()


@pytest.mark.parametrize("tag", LINES)
def test_a_stored_line_sets_every_field_and_is_written_again_as_it_was(tag):
    event = decode_event(json.loads(LINES[tag]))
    assert type(event) is KINDS[tag] and event.tag == tag
    assert list_default_fields(event) == []
    if event.inlined and isinstance(record := getattr(event, event.inlined), msgspec.Struct):
        assert list_default_fields(record) == []
    assert msgspec.json.encode(encode_event(event)).decode() == LINES[tag]


@pytest.mark.parametrize(
    ("event", "fields"),
    [
        (Nodes(["n1"]), {"nodes": ["n1"], "roles": {}, "labels": {}, "serving": []}),
        (NotRecovered("n1", 5.0, ""), {"node": "n1", "waited_s": 5.0, "says": ""}),
        (UnexpectedExit("n1"), {"node": "n1", "code": None, "says": ""}),
        (ExitByOthers("n1"), {"node": "n1", "says": ""}),
    ],
)
def test_only_optional_fields_are_left_out(event, fields):
    assert encode_event(event) == {"time": 0, "event": event.tag, **fields}


@pytest.mark.costly
def test_no_secret_makes_an_event_unfit(tmp_path):
    """Every word of the samples is a secret here, such as the name of a field or a value of an enumeration."""
    register_secrets(re.findall(r'"([^"]*)"', "".join(LINES.values())))
    log = EventLog(tmp_path / "events.jsonl")
    for line in LINES.values():
        log.emit(decode_event(json.loads(line)))
    log.close()
    stored = read_events(tmp_path / "events.jsonl")
    assert [event.tag for event in stored] == [event.tag for event in log.log] == ["start", *LINES]
    assert (stored.first(PhaseBegan).phase, stored.first(Promised).model) == ("fault", "snapshot-isolation")
    assert stored.first(Warned).says == "***" and stored.first(Launches).nodes["n1"].image == "***"


def test_events_are_selected_by_their_kinds_or_base_class_in_order():
    crash, phase, stop = UnexpectedExit("n1", time=1), PhaseBegan("heal", time=2), ExitByOthers("n2", time=3)
    events = Events([crash, phase, stop])
    assert (events.select(ExitByOthers, PhaseBegan), events.select(NodeExit), events.select(Warned)) == ([phase, stop], [crash, stop], [])
    assert (events.first(NodeExit), events.last(NodeExit), events.first(Warned), events.end) == (crash, stop, None, 3)
    assert events.has(Warned, NodeExit) and not events.has(Warned)
    assert list(events.copy(1)) == [phase, stop] and list(pickle.loads(pickle.dumps(events))) == list(events)


def test_users_give_and_get_plain_dicts():
    given = [{"time": 1e9, "event": "phase", "phase": "fault", "more": 1}, {"event": "their-own", "says": "hello"}]
    context = sb.CheckContext(events=given)
    for holder in (context, sb.Timeline(sb.History([]), given), sb.RunData(Results(1, "run", True), given)):
        assert holder.events == given
        assert list(holder.log) == [PhaseBegan("fault", time=10**9), UnknownEvent("their-own")]
    assert json.loads(json.dumps(context.log.for_users())) == given
    given.append({"event": "warning", "says": "late"})
    assert context.log.has(Warned)


def test_events_that_come_back_from_a_public_class_are_not_decoded_again():
    events = Events([Warned("once")])
    assert sb.CheckContext(events=events.for_users()).log is events
