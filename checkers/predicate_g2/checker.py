"""Count the successful inserts of each key. The package docstring describes the rule."""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from functools import partial
from typing import Any, ClassVar

from splitbrain.checkers import signatures
from splitbrain.checkers.acts import Act, list_acts, make_unsupported_op_error
from splitbrain.checkers.findings import Findings, find_models_ruled_out
from splitbrain.checkers.predicate_g2 import G2
from splitbrain.checkers.samples import take_sample
from splitbrain.checkers.transactions.txns import format_value, to_hashable, to_json_value
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History


class PredicateG2:
    """Checks `insert` ops, whose value is {"key": k, "value": [a, b]} or [k, [a, b]], where one of a and b is null."""

    name: ClassVar[str] = "predicate-g2"
    signature = signatures.PREDICATE_G2

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with the facts "keys", "ok" and "contested" (keys with several attempts and a success).

        Counts are of keys.
        """
        findings = Findings(context.expected, [G2])
        keys: dict[Hashable, list[Act]] = {}
        sample = take_sample("predicate_g2", history)
        for act in list_acts(sample.history):
            keys.setdefault(insert_key(act), []).append(act)
        contested = ok_count = 0
        for key, tries in keys.items():
            ok = [act for act in tries if act.ok]
            ok_count += len(ok)
            contested += bool(ok) and len(tries) > 1
            if len(ok) > 1:
                first, second, kind = _choose_pair(ok, timed=not history.by_sessions)
                findings.add(G2, violated_models(kind), partial(_explain, key, first, second, kind, len(ok)))
        facts = sample.correct(findings, {"keys": len(keys), "ok": ok_count, "contested": contested})
        unknown = "no key was contested: the check needs two inserts for one key, at least one of them successful"
        return findings.verdict(facts, "" if facts["contested"] else unknown)


def insert_key(act: Act) -> Hashable:
    """Return the key of an insert. Raise HistoryError for any other op."""
    if act.f != "insert":
        raise make_unsupported_op_error(act, f"{act.f!r} is not `insert`")
    value = act.asked
    if isinstance(value, dict) and "key" in value:
        return to_hashable(value["key"])
    if isinstance(value, list) and len(value) == 2:
        return to_hashable(value[0])
    raise make_unsupported_op_error(act, f"an insert of {str(value)[:60]!r} names no key; its value is [key, [a, b]]")


def violated_models(kind: str) -> tuple[str, ...]:
    """Return the weakest models that two ok inserts of one key rule out."""
    return find_models_ruled_out(G2) if kind == "concurrent" else find_models_ruled_out(G2, f"G-single-{kind}")


def _choose_pair(ok_inserts: Sequence[Act], *, timed: bool) -> tuple[Act, Act, str]:
    """Return the two inserts that rule out the most, and how they are ordered. With `timed`, positions show real time."""
    by_call = sorted(ok_inserts, key=lambda act: act.call)
    first_by_process: dict[int | str, Act] = {}
    for act in by_call:  # a process has one op at a time
        if (first := first_by_process.setdefault(act.process, act)) is not act:
            return first, act, "process"
    # If any two inserts are ordered in real time, then so are the one that completed first and the one that began last.
    first, last = min(by_call, key=lambda act: act.ret), by_call[-1]
    if timed and first.ret < last.call:
        return first, last, "realtime"
    return by_call[0], by_call[1], "concurrent"


def _explain(key: Hashable, first: Act, second: Act, kind: str, times: int) -> Anomaly:
    order = {
        "concurrent": "each must have read before the other wrote",
        "realtime": f"#{second.call} began after #{first.ret}, and still read a state without it",
        "process": f"the same process began #{second.call} after #{first.ret}, and still read a state without it",
    }[kind]
    more = f" ({times} in all)" if times > 2 else ""
    message = (
        f"{format_value(key)}: insert #{first.call} (process {first.process}) and insert #{second.call} (process {second.process}) "
        "both found the "
        f"key free and both succeeded{more}: {order}"
    )
    ops = sorted(first.ops + second.ops)
    return Anomaly(G2, message, ops, kind=kind, key=to_json_value(key), witness={"inserts": [first.call, second.call]})


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the two quoted ops are successful inserts of that key, ordered as `kind` says."""
    calls = {call.invoke.index: call for call in history.calls()}
    pair = [calls[index] for index in anomaly.witness["inserts"]]
    keys: list[Any] = [c.invoke.value["key"] if isinstance(c.invoke.value, dict) else c.invoke.value[0] for c in pair]
    if len(set(anomaly.witness["inserts"])) != 2 or not all(c.outcome == "ok" and c.invoke.f == "insert" for c in pair):
        return False
    ordered = pair[0].completion is not None and pair[0].completion.index < pair[1].invoke.index
    same_process = pair[0].invoke.process == pair[1].invoke.process
    proved = {"concurrent": True, "process": ordered and same_process, "realtime": ordered and not history.by_sessions}[anomaly.kind or ""]
    return proved and all(to_hashable(key) == to_hashable(anomaly.key) for key in keys)
