"""Verify a watch witness from the quoted stream and the writes alone.

This second, simple implementation uses only the parser (streams.py), and not model.py or rules.py.
"""

from __future__ import annotations

from collections.abc import Hashable

from splitbrain.checkers.transactions.txns import to_hashable
from splitbrain.checkers.watch.streams import ABSENT, NULL, Event, ProgressMark, Stream, Write, read_writes_and_streams
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the quoted watch or writes violate the rule that the anomaly's type names, in a pass over all ops."""
    writes, streams = read_writes_and_streams(history)
    witness = anomaly.witness
    if "writes" in witness:
        first, second = (next(write for write in writes if write.call == call) for call in witness["writes"])
        if first.revision is None or second.revision is None:
            return False
        same = first.call != second.call and first.revision == second.revision
        return same if anomaly.type == "shared-revision" else first.ret < second.call and second.revision < first.revision
    stream = next(stream for stream in streams if stream.call == witness["stream"])
    event_id = (witness["revision"], to_hashable(witness["key"]))
    if witness.get("missing"):
        return _is_missing(anomaly, stream, event_id, writes, streams)
    item_indices = [i for i, item in enumerate(stream.items) if isinstance(item, Event) and (item.revision, item.key) == event_id]
    item_indices = [i for i in item_indices if stream.items[i].at == witness["delivery"]]
    if anomaly.type in ("watch-prev", "watch-create"):
        values = _previous_values(anomaly, event_id, writes, streams)
        return any(_contradicts_previous(anomaly.type, stream.items[i], before) for i in item_indices for before in values)
    return any(_violates_rule(anomaly.type, stream, i, writes, streams) for i in item_indices)


def _is_missing(anomaly: Anomaly, stream: Stream, event_id: tuple[int, Hashable], writes: list[Write], streams: list[Stream]) -> bool:
    """Return whether the event is known to exist, and the stream passed its revision without delivering it."""
    revision, key = event_id
    known_by = anomaly.witness["known_by"]
    is_known = (
        any(write.call == known_by and write.revision == revision and key in write.changes for write in writes)
        or any(other.call == known_by and any((event.revision, event.key) == event_id for event in other.events) for other in streams)
        or _is_sole_explanation(known_by, revision, key, writes, streams)
    )
    revisions = [event.revision for event in stream.events]
    marks = [item.revision for item in stream.items if isinstance(item, ProgressMark)]
    if not is_known or any((event.revision, event.key) == event_id for event in stream.events) or revision <= stream.start:
        return False
    return {
        "watch-bookmark": bool(marks) and revision <= max(marks),
        "watch-split": revision in revisions,
        "watch-resume": bool(revisions) and revision < min(revisions),
        "watch-gap": bool(revisions) and min(revisions) < revision < max(revisions),
    }[anomaly.type]


def _is_sole_explanation(write_call: int, revision: int, key: Hashable, writes: list[Write], streams: list[Stream]) -> bool:
    """Return whether the write invoked at `write_call` must have changed `key` at this revision, although its revision is unknown.

    It must if it is the only write that explains another key's event at this revision.
    """
    unplaced = [write for write in writes if write.revision is None]
    matching = [write for write in unplaced if write.call == write_call and key in write.changes]
    if not matching:
        return False
    sibling_events = [(e.key, (e.kind, e.value), s.ret) for s in streams for e in s.events if e.revision == revision and e.key != key]
    return any(
        [w.call for w in unplaced if w.changes.get(other_key) == change and w.call < ret] == [write.call]
        for write in matching
        for other_key, change, ret in sibling_events
        if not any(w.revision == revision and other_key in w.changes for w in writes)
    )


def _violates_rule(type_: str, stream: Stream, item_index: int, writes: list[Write], streams: list[Stream]) -> bool:
    """Return whether the stream's event at `item_index` violates the rule that `type_` names."""
    event = stream.items[item_index]
    assert isinstance(event, Event), "found by its key"
    earlier = [item for item in stream.items[:item_index] if isinstance(item, Event)]
    marks = [item.revision for item in stream.items[:item_index] if isinstance(item, ProgressMark)]
    if type_ == "watch-phantom-event":
        return _is_phantom(event, stream, writes, streams)
    if type_ == "watch-wrong-event":
        others = [write.changes[event.key] for write in writes if write.revision == event.revision and event.key in write.changes]
        others += [(e.kind, e.value) for s in streams for e in s.events if (e.revision, e.key) == (event.revision, event.key)]
        return any(other != (event.kind, event.value) for other in others) or any(
            _is_sole_explanation(w.call, event.revision, event.key, writes, streams)
            for w in writes
            if w.revision is None and w.changes.get(event.key) not in (None, (event.kind, event.value))
        )
    return {
        "watch-filter": not stream.matches_filter(event.key, event.kind),
        "watch-resume": event.revision <= stream.start,
        "watch-bookmark": any(event.revision <= mark for mark in marks),
        "watch-duplicate": any((e.revision, e.key) == (event.revision, event.key) for e in earlier),
        "watch-unordered": any(e.revision > event.revision for e in earlier),
        "watch-split": any(e.revision == event.revision and e.at != event.at for e in earlier),
    }[type_]


def _previous_values(anomaly: Anomaly, event_id: tuple[int, Hashable], writes: list[Write], streams: list[Stream]) -> list[Hashable]:
    """Return the values that the key had before the event, according to the witness; none if the witness is wrong.

    The witness names the key's previous revision ("made") and the op that shows it ("known_by", None if the key had never been written). It
    is wrong if that op shows no such change, or if an acknowledged write changed the key since.
    """
    previous_revision, known_by, (revision, key) = anomaly.witness["made"], anomaly.witness["known_by"], event_id
    if any(w.revision is not None and previous_revision < w.revision < revision and key in w.changes for w in writes):
        return []
    values: list[Hashable] = [ABSENT] if known_by is None else []
    values += [w.changes[key][1] for w in writes if w.call == known_by and w.revision == previous_revision and key in w.changes]
    values += [
        w.changes[key][1]
        for w in writes
        if w.call == known_by and key in w.changes and _is_sole_explanation(known_by, previous_revision, key, writes, streams)
    ]
    values += [e.value for s in streams if s.call == known_by for e in s.events if (e.revision, e.key) == (previous_revision, key)]
    return values if previous_revision < revision or known_by is None else []


def _contradicts_previous(type_: str, event: Event | ProgressMark, before: Hashable) -> bool:
    assert isinstance(event, Event), "found by its key"
    if type_ == "watch-prev":
        return event.prev is not None and event.prev != (NULL if before == ABSENT else before)
    return event.create is not None and event.create != (event.kind == "put" and before == ABSENT)


def _is_phantom(event: Event, stream: Stream, writes: list[Write], streams: list[Stream]) -> bool:
    """Return whether no write can explain the event.

    Either the write with its revision began after the stream ended, or the streams show this change at more revisions than there are
    candidate writes with unknown revision.
    """
    change = (event.kind, event.value)
    numbered_writes = [write for write in writes if write.revision is not None and event.key in write.changes]
    acknowledged = {write.revision for write in numbered_writes}
    revision_write_calls = [write.call for write in numbered_writes if write.revision == event.revision]
    shown_revisions = {
        e.revision for s in streams if s.ret <= stream.ret for e in s.events if e.key == event.key and (e.kind, e.value) == change
    } - acknowledged
    candidates = [w for w in writes if w.revision is None and w.changes.get(event.key) == change and w.call < stream.ret]
    # A candidate is also used up at a revision where another key's event places it.
    all_revisions = {e.revision for s in streams for e in s.events}
    shown_revisions |= {
        r for r in all_revisions - acknowledged if any(_is_sole_explanation(w.call, r, event.key, writes, streams) for w in candidates)
    }
    return min(revision_write_calls) > stream.ret if revision_write_calls else len(shown_revisions) > len(candidates)
