"""Compare each returned value with the greatest earlier one. The package docstring describes the rules."""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from decimal import Decimal, InvalidOperation
from functools import partial
from typing import Any, ClassVar, NamedTuple

from splitbrain.checkers.acts import Act, acts_by_key, in_key, of_key, strange, whole
from splitbrain.checkers.findings import Findings, broken_by, unordered
from splitbrain.checkers.models import weakest
from splitbrain.checkers.transactions.txns import plain
from splitbrain.harness.checker import CheckContext
from splitbrain.harness.history.history import History
from splitbrain.harness.verdict import Anomaly, Verdict

BACK, TWICE, STAMPS = "nonmonotonic-value", "duplicate-value", "nonmonotonic-timestamp"
GUARANTEES = {
    ("read", "read"): "monotonic-reads",
    ("inc", "read"): "read-your-writes",
    ("inc", "inc"): "monotonic-writes",
    ("read", "inc"): "writes-follow-reads",
}


class Seen(NamedTuple):
    """An op with a value; `stamp` is its timestamp, if it has one."""

    act: Act
    value: int
    stamp: Decimal | None


class Monotonic:
    """Checks `read`, where null means no value yet, and `inc`. A completion may have ext {"ts": a number or decimal string}."""

    name: ClassVar[str] = "monotonic"

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with the facts "reads", "incs", "stamped", "lowest" and "highest", in O(n log n).

        Counts are of pairs of ops, or of values for duplicates.
        """
        if (verdict := unordered(history)) is not None:
            return verdict
        findings = Findings(context.expected, [TWICE, BACK, STAMPS])
        facts: dict[str, Any] = {"reads": 0, "incs": 0, "stamped": 0}
        values: list[int] = []
        for key, acts in acts_by_key(history).items():
            seen = [one for one in map(_seen, acts) if one is not None]
            values += [one.value for one in seen]
            facts["reads"] += sum(one.act.f == "read" for one in seen)
            facts["incs"] += sum(one.act.f == "inc" for one in seen)
            facts["stamped"] += sum(one.stamp is not None for one in seen)
            for kind, earlier, later in went_back(seen):
                models = [GUARANTEES[earlier.act.f, later.act.f], "linearizable"] if kind == "process" else ["linearizable"]
                findings.add(BACK, weakest(models), partial(_tell, BACK, key, earlier, later, kind))
            for first, second in twice(seen):
                findings.add(TWICE, (*broken_by("lost-update"), "sequential"), partial(_tell, TWICE, key, first, second, None))
            for first, second in misordered(seen):
                findings.add(STAMPS, (), partial(_tell, STAMPS, key, first, second, None))
        if values:
            facts.update(lowest=min(values), highest=max(values))
        return findings.verdict(facts, "" if len(values) > 1 else "fewer than two ops returned a value, so there is nothing to compare")


def _seen(act: Act) -> Seen | None:
    if act.f not in ("read", "inc"):
        raise strange(act, f"{act.f!r} is neither `read` nor `inc`")
    if not act.ok or act.given is None:
        return None
    text = act.ext.get("ts") if isinstance(act.ext, dict) else None
    try:
        stamp = None if text is None else Decimal(str(text))
    except InvalidOperation:
        raise strange(act, f"the timestamp {str(text)[:60]!r} is not a number") from None
    if stamp is not None and stamp.is_nan():  # NaN cannot be ordered
        raise strange(act, f"the timestamp {str(text)[:60]!r} is not a number")
    return Seen(act, whole(act, act.given), stamp)


def too_little(earlier: Seen, later: Seen) -> bool:
    """Return whether the later op returned less than the earlier one or, if it is an inc, the same."""
    return later.value < earlier.value or (later.act.f == "inc" and later.value == earlier.value)


def went_back(seen: Sequence[Seen]) -> list[tuple[str, Seen, Seen]]:
    """Return ("process" or "realtime", earlier, later) for each op whose value is too low. Pairs within a process are preferred."""
    events = sorted([(one.act.ret, True, one) for one in seen] + [(one.act.call, False, one) for one in seen], key=lambda event: event[0])
    highest: dict[Any, Seen] = {}  # the greatest value so far, by (process, f); overall at (None, None)
    found = []
    for _, ended, one in events:
        names = [(one.act.process, one.act.f), (None, None)]
        if ended:
            highest.update({name: one for name in names if name not in highest or one.value > highest[name].value})
            continue
        own = [highest[name] for name in ((one.act.process, "read"), (one.act.process, "inc")) if name in highest]
        wrong = [("process", other, one) for other in own if too_little(other, one)]
        if not wrong and (greatest := highest.get((None, None))) is not None and too_little(greatest, one):
            wrong = [("realtime", greatest, one)]
        found += wrong
    return found


def twice(seen: Sequence[Seen]) -> list[tuple[Seen, Seen]]:
    """Return two incs for each value that several incs returned."""
    first: dict[int, Seen] = {}
    second: dict[int, Seen] = {}
    for one in seen:
        if one.act.f == "inc":
            if one.value in first:
                second.setdefault(one.value, one)
            first.setdefault(one.value, one)
    return [(first[value], other) for value, other in second.items()]


def misordered(seen: Sequence[Seen]) -> list[tuple[Seen, Seen]]:
    """Return a pair for each op whose value is too low for the greatest one with an earlier timestamp. Equal timestamps are unordered."""
    stamped = sorted(((one.stamp, one.act.call, one) for one in seen if one.stamp is not None), key=lambda entry: (entry[0], entry[1]))
    found = []
    highest: Seen | None = None  # the greatest value among strictly earlier timestamps
    waiting: list[Seen] = []
    for (stamp, _, one), following in zip(stamped, [*stamped[1:], None]):
        if highest is not None and too_little(highest, one):
            found.append((highest, one))
        waiting.append(one)
        if following is None or following[0] != stamp:
            highest = max([*([highest] if highest is not None else []), *waiting], key=lambda other: other.value)
            waiting = []
    return found


def _tell(type_: str, key: Hashable, first: Seen, second: Seen, kind: str | None) -> Anomaly:
    a, b = first.act, second.act
    one = f"{a.f} #{a.call}{a.place} (process {a.process}) gave {first.value}"
    if type_ == TWICE:
        message = f"{one}, and {b.f} #{b.call}{b.place} (process {b.process}) gave {second.value} too: one of them was lost"
    elif type_ == STAMPS:
        message = f"{one} at timestamp {first.stamp}, and {b.f} #{b.call}{b.place} gave {second.value} at the later {second.stamp}"
    else:
        who = "the same process" if kind == "process" else f"process {b.process}"
        message = f"{one}; {b.f} #{b.call}{b.place} of {who}, which began after that had ended, gave {second.value}"
    witness = {"first": a.call, "second": b.call}
    return Anomaly(type_, in_key(key) + message, sorted(a.ops + b.ops), kind=kind, key=plain(key), witness=witness)


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether both quoted ops are in the history, and their order contradicts their values."""
    acts = {act.call: act for act in of_key(history, anomaly.key)}
    first, second = acts[anomaly.witness["first"]], acts[anomaly.witness["second"]]
    less = second.given < first.given or (second.f == "inc" and second.given == first.given)
    if not (first.ok and second.ok):
        return False
    if anomaly.type == TWICE:
        return first.call != second.call and first.f == second.f == "inc" and bool(first.given == second.given)
    if anomaly.type == STAMPS:
        return less and Decimal(str(first.ext["ts"])) < Decimal(str(second.ext["ts"]))
    return less and first.ret < second.call and (anomaly.kind == "realtime" or first.process == second.process)
