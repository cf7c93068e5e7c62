"""The entry point of the watch checker; the package docstring describes what it decides.

It applies the rules to every stream, compares each write's revision with those acknowledged before it began, and formats the messages.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from typing import ClassVar

from splitbrain.checkers import signatures
from splitbrain.checkers.findings import Findings, unknown_without_real_time
from splitbrain.checkers.transactions.txns import NEVER, format_value, to_json_value
from splitbrain.checkers.watch.model import WriteSequence
from splitbrain.checkers.watch.rules import (
    BOOKMARK,
    CREATE,
    DUPLICATE,
    FILTER,
    GAP,
    PHANTOM,
    PREV,
    RESUME,
    SPLIT,
    UNORDERED,
    WRONG,
    Violation,
    find_stream_violations,
)
from splitbrain.checkers.watch.streams import Event, ProgressMark, Selection, Write, read_writes_and_streams
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

REVISION_ORDER, SHARED_REVISION = "revision-order", "shared-revision"
SEVERITY = (PHANTOM, WRONG, GAP, RESUME, BOOKMARK, SPLIT, DUPLICATE, UNORDERED, FILTER, PREV, CREATE, SHARED_REVISION, REVISION_ORDER)
# These rules can be broken by a delivered event or by a missing one. The less usual way has a kind, with its own description.
DELIVERED_KINDS = {RESUME: "early-event", SPLIT: "split-delivery"}
MISSING_KINDS = {BOOKMARK: "missed-event"}


class Watch:
    """Checks `watch` streams against `put`, `delete` and `txn` ops. Their formats are in docs/guides/check-a-history.md."""

    name: ClassVar[str] = "watch"
    signature = signatures.WATCH

    def name_unprinted(self, history: History, verdict: Verdict) -> str:
        """Name what a printed history lacks to show a missed event."""
        return "the revisions of the writes" if verdict.valid is True else ""

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, in O((events + revisions) * streams).

        The facts are "streams", "events", "marks", "writes", "unplaced" (writes with unknown revision) and "revisions". Counts are of wrong
        or missing events, or of writes.
        """
        if (verdict := unknown_without_real_time(history)) is not None:
            return verdict
        writes, streams, checked, more, all_facts = _select(history)
        model = WriteSequence(writes, streams)
        findings = Findings(context.expected, SEVERITY)
        for stream, event in model.phantom_events:
            findings.add(PHANTOM, (), partial(_explain_violation, Violation(PHANTOM, stream, event), model))
        for stream, event in model.wrong_events:
            findings.add(WRONG, (), partial(_explain_violation, Violation(WRONG, stream, event), model))
        for stream in checked:
            for violation in find_stream_violations(stream, model):
                findings.add(violation.type, (), partial(_explain_violation, violation, model))
        for type_, first, second in find_revision_errors(writes):
            models = ("linearizable",) if type_ == REVISION_ORDER else ()
            findings.add(type_, models, partial(_explain_writes, type_, first, second))
        findings.counts += Counter(more)
        facts = {
            "streams": len(streams),
            "events": sum(len(stream.events) for stream in streams),
            "marks": sum(len(stream.items) - len(stream.events) for stream in streams),
            "writes": len(writes),
            "unplaced": len(model.unplaced_writes),
            "revisions": len(model.revisions),
            **all_facts,
        }
        return findings.verdict(facts, "" if facts["events"] else "no watch delivered an event, so nothing was observed")


def _select(history: History) -> Selection:
    if history.table is not None:
        from splitbrain.checkers.watch.arrays import select_streams

        if (selection := select_streams(history)) is not None:
            return selection
    writes, streams = read_writes_and_streams(history)
    return Selection(writes, streams, streams)


def find_revision_errors(writes: Sequence[Write]) -> Iterator[tuple[str, Write, Write]]:
    """Yield (type, earlier write, later write) for writes that share a revision, or whose revisions contradict real time."""
    numbered = [write for write in writes if write.revision is not None]
    first_by_revision: dict[int, Write] = {}
    for write in numbered:
        assert write.revision is not None, "it was numbered"
        if write.revision in first_by_revision:
            yield SHARED_REVISION, first_by_revision[write.revision], write
        first_by_revision.setdefault(write.revision, write)
    # Sweep over the writes in order of invocation. `highest` is the write with the highest revision among those that
    # completed before the current one began, so one comparison covers them all.
    by_end = sorted(numbered, key=lambda write: write.ret)
    highest: Write | None = None
    next_ended = 0
    for write in sorted(numbered, key=lambda write: write.call):
        while next_ended < len(by_end) and by_end[next_ended].ret < write.call:
            ended = by_end[next_ended]
            highest = ended if highest is None or _revision(ended) > _revision(highest) else highest
            next_ended += 1
        if highest is not None and _revision(write) < _revision(highest):
            yield REVISION_ORDER, highest, write


def _revision(write: Write) -> int:
    assert write.revision is not None, "it was numbered"
    return write.revision


def _format_event(event: Event) -> str:
    value = f" {format_value(event.value)}" if event.kind == "put" else ""
    return f"{event.kind} {format_value(event.key)}{value} at revision {event.revision}"


def _explain_violation(violation: Violation, model: WriteSequence) -> Anomaly:
    stream, event = violation.stream, violation.event
    watch = f"watch #{stream.call}"
    witness: dict[str, object] = {"stream": stream.call}
    ops = [stream.call, stream.ret]
    if event is not None:
        witness |= {"revision": event.revision, "key": to_json_value(event.key), "delivery": event.at}
        if violation.type in (PREV, CREATE):
            _, previous_revision = model.value_before(event.key, event.revision)
            witness |= {
                "made": previous_revision,
                "known_by": model.at[previous_revision][event.key].by if previous_revision in model.at else None,
            }
        message = f"{watch} delivered {_format_event(event)}{_explain_delivered(violation, model)}"
        kind = DELIVERED_KINDS.get(violation.type)
    else:
        assert violation.missing is not None, "an event came or is missing"
        revision, key = violation.missing
        known_by = violation.reference
        assert isinstance(known_by, int), "of what is missing somebody knows"
        change = model.at[revision][key]
        witness |= {"revision": revision, "key": to_json_value(key), "missing": True, "known_by": known_by}
        ops.append(known_by)
        value = f" {format_value(change.value)}" if change.kind == "put" else ""
        message = (
            f"{watch} (from revision {stream.start}) never delivered {change.kind} {format_value(key)}{value} at revision "
            f"{revision} (#{known_by})"
        )
        message += _explain_missing(violation)
        kind = MISSING_KINDS.get(violation.type)
    return Anomaly(violation.type, message, sorted(set(ops)), kind=kind, witness=witness)


def _explain_missing(violation: Violation) -> str:
    assert violation.missing is not None, "it is missing"
    revision = violation.missing[0]
    if violation.type == BOOKMARK:
        return ", though a progress notification said that all events up to that revision had been delivered"
    if violation.type == SPLIT:
        return ", though it delivered other events of that revision: a revision must be delivered atomically"
    later = min(event.revision for event in violation.stream.events if event.revision > revision)
    return f", though it delivered revision {later}"


def _explain_delivered(violation: Violation, model: WriteSequence) -> str:
    event, reference = violation.event, violation.reference
    assert event is not None, "it came"
    if violation.type == PHANTOM:
        return ", but no write that can have taken effect explains it"
    if violation.type == WRONG:
        change = model.at[event.revision][event.key]
        value = f" {format_value(change.value)}" if change.kind == "put" else ""
        return f", but #{change.by} shows that it was {change.kind}{value}"
    if violation.type == RESUME:
        return f", but it was asked for revisions after {violation.stream.start}"
    if violation.type == FILTER:
        return ", which it was not asked for"
    if violation.type == PREV:
        return f" with the previous value {format_value(event.prev)}, but it was {format_value(reference)}"
    if violation.type == CREATE:
        return f" as {'a creation' if event.create else 'an update'}, but before it the key held {format_value(reference)}"
    if isinstance(reference, ProgressMark):
        return f" after a progress notification at revision {reference.revision}"
    assert isinstance(reference, Event), "all others contradict an event"
    if violation.type == DUPLICATE:
        return " twice"
    if violation.type == UNORDERED:
        return f" after revision {reference.revision}"
    return f" separately from {_format_event(reference)}: a revision must be delivered atomically"


def _explain_writes(type_: str, first: Write, second: Write) -> Anomaly:
    ops = sorted({first.call, first.ret, second.call, second.ret} - {NEVER})
    if type_ == SHARED_REVISION:
        message = f"{first.f} #{first.call} and {second.f} #{second.call} were both acknowledged with revision {first.revision}"
    else:
        message = (
            f"{second.f} #{second.call} got revision {second.revision}, though {first.f} #{first.call}, "
            f"which had completed at #{first.ret} "
            f"before it began, got {first.revision}"
        )
    return Anomaly(type_, message, ops, witness={"writes": [first.call, second.call]})
