"""Compare each returned value with the greatest earlier one. The package docstring describes the rules."""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from decimal import Decimal, InvalidOperation
from functools import partial
from typing import Any, ClassVar, NamedTuple

from splitbrain.checkers import signatures
from splitbrain.checkers.acts import Act, acts_by_key, format_key_prefix, get_acts_of_key, make_unsupported_op_error, require_int
from splitbrain.checkers.findings import Findings, find_models_ruled_out, unknown_without_real_time
from splitbrain.checkers.models import weakest
from splitbrain.checkers.monotonic import DUPLICATE_VALUE, NONMONOTONIC_TIMESTAMP, NONMONOTONIC_VALUE
from splitbrain.checkers.samples import take_sample
from splitbrain.checkers.transactions.txns import to_json_value
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

GUARANTEES = {
    ("read", "read"): "monotonic-reads",
    ("inc", "read"): "read-your-writes",
    ("inc", "inc"): "monotonic-writes",
    ("read", "inc"): "writes-follow-reads",
}


class Observation(NamedTuple):
    """An op with a value; `stamp` is its timestamp, if it has one."""

    act: Act
    value: int
    stamp: Decimal | None


class Monotonic:
    """Checks `read`, where null means no value yet, and `inc`. A completion may have ext {"ts": a number or decimal string}."""

    name: ClassVar[str] = "monotonic"
    signature = signatures.MONOTONIC

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with the facts "reads", "incs", "stamped", "lowest" and "highest", in O(n log n).

        Counts are of pairs of ops, or of values for duplicates.
        """
        if (verdict := unknown_without_real_time(history)) is not None:
            return verdict
        findings = Findings(context.expected, [DUPLICATE_VALUE, NONMONOTONIC_VALUE, NONMONOTONIC_TIMESTAMP])
        facts: dict[str, Any] = {"reads": 0, "incs": 0, "stamped": 0}
        values: list[int] = []
        sample = take_sample("monotonic", history)
        for key, acts in acts_by_key(sample.history).items():
            observations = [observation for observation in map(_parse_observation, acts) if observation is not None]
            values += [observation.value for observation in observations]
            facts["reads"] += sum(observation.act.f == "read" for observation in observations)
            facts["incs"] += sum(observation.act.f == "inc" for observation in observations)
            facts["stamped"] += sum(observation.stamp is not None for observation in observations)
            for kind, earlier, later in find_decreases(observations):
                models = [GUARANTEES[earlier.act.f, later.act.f], "linearizable"] if kind == "process" else ["linearizable"]
                findings.add(NONMONOTONIC_VALUE, weakest(models), partial(_explain, NONMONOTONIC_VALUE, key, earlier, later, kind))
            for first, second in find_duplicates(observations):
                findings.add(
                    DUPLICATE_VALUE,
                    (*find_models_ruled_out("lost-update"), "sequential"),
                    partial(_explain, DUPLICATE_VALUE, key, first, second, None),
                )
            for first, second in find_timestamp_inversions(observations):
                findings.add(NONMONOTONIC_TIMESTAMP, (), partial(_explain, NONMONOTONIC_TIMESTAMP, key, first, second, None))
        facts = sample.correct(findings, facts)
        if values:
            facts.update(lowest=min(values), highest=max(values))
        return findings.verdict(
            facts, "" if len(values) > 1 else "fewer than two operations returned a value, so there is nothing to compare"
        )


def _parse_observation(act: Act) -> Observation | None:
    if act.f not in ("read", "inc"):
        raise make_unsupported_op_error(act, f"{act.f!r} is neither `read` nor `inc`")
    if not act.ok or act.given is None:
        return None
    text = act.ext.get("ts") if isinstance(act.ext, dict) else None
    try:
        stamp = None if text is None else Decimal(str(text))
    except InvalidOperation:
        raise make_unsupported_op_error(act, f"the timestamp {str(text)[:60]!r} is not a number") from None
    if stamp is not None and stamp.is_nan():  # NaN cannot be ordered
        raise make_unsupported_op_error(act, f"the timestamp {str(text)[:60]!r} is not a number")
    return Observation(act, require_int(act, act.given), stamp)


def is_too_low(earlier: Observation, later: Observation) -> bool:
    """Return whether the later op returned less than the earlier one or, if it is an inc, the same."""
    return later.value < earlier.value or (later.act.f == "inc" and later.value == earlier.value)


def find_decreases(observations: Sequence[Observation]) -> list[tuple[str, Observation, Observation]]:
    """Return ("process" or "realtime", earlier, later) for each op whose value is too low. Pairs within a process are preferred."""
    events = sorted(
        [(observation.act.ret, True, observation) for observation in observations]
        + [(observation.act.call, False, observation) for observation in observations],
        key=lambda event: event[0],
    )
    highest: dict[Any, Observation] = {}  # the greatest value so far, by (process, f); overall at (None, None)
    decreases = []
    # Sweep over invocations and completions. A value is recorded when its op completes, and an op is checked when it
    # begins, so it is compared only with ops that certainly preceded it.
    for _, ended, observation in events:
        scopes = [(observation.act.process, observation.act.f), (None, None)]
        if ended:
            highest.update({scope: observation for scope in scopes if scope not in highest or observation.value > highest[scope].value})
            continue
        own = [highest[scope] for scope in ((observation.act.process, "read"), (observation.act.process, "inc")) if scope in highest]
        wrong = [("process", other, observation) for other in own if is_too_low(other, observation)]
        if not wrong and (greatest := highest.get((None, None))) is not None and is_too_low(greatest, observation):
            wrong = [("realtime", greatest, observation)]
        decreases += wrong
    return decreases


def find_duplicates(observations: Sequence[Observation]) -> list[tuple[Observation, Observation]]:
    """Return two incs for each value that several incs returned."""
    first: dict[int, Observation] = {}
    second: dict[int, Observation] = {}
    for observation in observations:
        if observation.act.f == "inc":
            if observation.value in first:
                second.setdefault(observation.value, observation)
            first.setdefault(observation.value, observation)
    return [(first[value], other) for value, other in second.items()]


def find_timestamp_inversions(observations: Sequence[Observation]) -> list[tuple[Observation, Observation]]:
    """Return a pair for each op whose value is too low for the greatest one with an earlier timestamp. Equal timestamps are unordered."""
    stamped = sorted(
        ((observation.stamp, observation.act.call, observation) for observation in observations if observation.stamp is not None),
        key=lambda entry: (entry[0], entry[1]),
    )
    inversions = []
    highest: Observation | None = None  # the greatest value among strictly earlier timestamps
    same_stamp: list[Observation] = []
    for (stamp, _, observation), following in zip(stamped, [*stamped[1:], None]):
        if highest is not None and is_too_low(highest, observation):
            inversions.append((highest, observation))
        same_stamp.append(observation)
        # Ops with one timestamp are not compared with each other, so they enter `highest` only after the last of them.
        if following is None or following[0] != stamp:
            highest = max([*([highest] if highest is not None else []), *same_stamp], key=lambda other: other.value)
            same_stamp = []
    return inversions


def _explain(type_: str, key: Hashable, first: Observation, second: Observation, kind: str | None) -> Anomaly:
    a, b = first.act, second.act
    first_text = f"{a.f} #{a.call}{a.place} (process {a.process}) returned {first.value}"
    if type_ == DUPLICATE_VALUE:
        message = f"{first_text}, and {b.f} #{b.call}{b.place} (process {b.process}) returned {second.value} too: one increment was lost"
    elif type_ == NONMONOTONIC_TIMESTAMP:
        message = (
            f"{first_text} at timestamp {first.stamp}, and {b.f} #{b.call}{b.place} returned {second.value} at the later timestamp "
            f"{second.stamp}"
        )
    else:
        who = "the same process" if kind == "process" else f"process {b.process}"
        message = f"{first_text}; {b.f} #{b.call}{b.place} of {who}, which began after that had completed, returned {second.value}"
    witness = {"first": a.call, "second": b.call}
    return Anomaly(type_, format_key_prefix(key) + message, sorted(a.ops + b.ops), kind=kind, key=to_json_value(key), witness=witness)


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether both quoted ops are in the history, and their order contradicts their values."""
    acts = {act.call: act for act in get_acts_of_key(history, anomaly.key)}
    first, second = acts[anomaly.witness["first"]], acts[anomaly.witness["second"]]
    too_low = second.given < first.given or (second.f == "inc" and second.given == first.given)
    if not (first.ok and second.ok):
        return False
    if anomaly.type == DUPLICATE_VALUE:
        return first.call != second.call and first.f == second.f == "inc" and bool(first.given == second.given)
    if anomaly.type == NONMONOTONIC_TIMESTAMP:
        return too_low and Decimal(str(first.ext["ts"])) < Decimal(str(second.ext["ts"]))
    return too_low and first.ret < second.call and (anomaly.kind == "realtime" or first.process == second.process)
