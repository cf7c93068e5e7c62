"""Stats: counts the operations of each kind that succeeded, failed or are indeterminate.

This decides nothing about consistency. But a function that never succeeded observed nothing, so every promise about it holds vacuously, and
other tools call that valid or invalid. The verdict here is `unknown` if a history has no client operation, if a function never succeeded in
a run, or if no other checker can check a file (`unproved`).

Source: Jepsen's stats checker, whose documentation says unknown in this case and whose code says false.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Sequence
from itertools import pairwise
from operator import attrgetter
from typing import TYPE_CHECKING, Any, ClassVar

from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.core.error_words import reword_op_error
from splitbrain.harness.core.op import INVOKE, Op
from splitbrain.harness.core.records.not_leader import is_not_leader
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.history.arrays.columns import TYPES
from splitbrain.harness.history.arrays.session_columns import SessionColumns, get_session_columns
from splitbrain.harness.history.arrays.txn_columns import TxnColumns
from splitbrain.harness.history.history import History
from splitbrain.harness.history.sessions import ABORTED_ERROR

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from splitbrain.harness.history.arrays.outline import Mask, Outline

BATCH_LINES = 1 << 16  # np.bincount copies its input


class Stats:
    """Counts client operations by function and outcome. `unproved`, if given, is a reason for the verdict `unknown`."""

    name: ClassVar[str] = "stats"

    def __init__(self, unproved: str = "", **options: Any) -> None:
        self.unproved, self.options = unproved, options

    @staticmethod
    def warm(history: History) -> None:
        """Count before the fork: a child process that touches every op copies all their memory pages.

        A table is counted in the child instead, while the other checkers run.
        """
        if history.table is None:
            history.shared[Stats.name] = tally(history)

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with these facts:

        ops          the number of client operations
        by_f         {f: {"ok", "fail", "info"}}
        errors       {text: n} for the 8 most frequent errors
        refused      if there are any: how many of the failures were a follower's refusals
        ok_fraction  {f: the fraction of attempts that succeeded}
        by_phase     for a run, {phase: {f: {"ok", "fail", "info"}}}
        """
        invocations, by_f, errors = history.shared.get(self.name) or tally(history)
        for f, count in invocations.items():
            ended = by_f.setdefault(f, Counter())
            # An invocation that never completed has an unknown outcome.
            ended["info"] += count - sum(ended.values())
        facts: dict[str, Any] = {
            "ops": sum(invocations.values()),
            "by_f": {f: {kind: counts[kind] for kind in ("ok", "fail", "info")} for f, counts in sorted(by_f.items())},
            "errors": dict(sorted(errors.items(), key=lambda item: (-item[1], item[0]))[:8]),
        }
        if refused := sum(count for text, count in errors.items() if is_not_leader(text.removeprefix("fail: "))):
            facts["refused"] = refused
        facts["ok_fraction"] = {f: round(by_f[f]["ok"] / count, 4) for f, count in sorted(invocations.items()) if count}
        if context.phases:
            facts["by_phase"] = _count_history_by_phase(history, context.phases)
        if not invocations:
            return Verdict.unknown("nothing-observed", "the history has no client operations, so nothing was tested", facts=facts)
        if self.unproved:
            return Verdict.unknown("not-checked", self.unproved, facts=facts)
        never_succeeded = sorted(f for f in invocations if not by_f[f]["ok"])
        if context.is_run and never_succeeded:
            most_frequent_error = next(map(_reword_error, facts["errors"]), "no error was recorded")
            return Verdict.unknown(
                "too-few-operations",
                f"no {never_succeeded[0]} succeeded",
                f"{invocations[never_succeeded[0]]} attempted; {most_frequent_error}",
                facts=facts,
            )
        return Verdict(True, facts=facts)


def count_ops_by_phase(ops: Sequence[Op], phases: Sequence[Phase]) -> dict[str, dict[str, dict[str, int]]]:
    """Count the completions by phase, function and type."""
    counts: dict[str, dict[str, dict[str, int]]] = {phase.name: {} for phase in phases}
    starts = [phase.start for phase in phases]
    for op in ops:
        if op.is_client and op.type != INVOKE and phases:
            phase = phases[max(0, bisect_right(starts, op.time) - 1)].name
            counts[phase].setdefault(op.f, {"ok": 0, "fail": 0, "info": 0})[op.type] += 1
    return {phase: dict(sorted(of_phase.items())) for phase, of_phase in counts.items()}


def _count_history_by_phase(history: History, phases: Sequence[Phase]) -> dict[str, dict[str, dict[str, int]]]:
    if history.table is None:
        return count_ops_by_phase(history.ops, phases)
    time, starts = history.outline.time, [-(1 << 62), *(phase.start for phase in phases[1:]), 1 << 62]
    ended = [_count_completions(history.outline, (time >= start) & (time < end)) for start, end in pairwise(starts)]
    return {phase.name: {f: dict(by_f[f]) for f in sorted(by_f)} for phase, by_f in zip(phases, ended, strict=True)}


def _count_completions(outline: Outline, chosen: Mask) -> dict[str, Counter[str]]:
    """Count the client completions among the chosen lines, by function and type."""
    by_f: dict[str, Counter[str]] = {}
    for type_ in TYPES[1:]:
        for f, count in outline.counted(outline.f[chosen & outline.of_clients(type_)]).items():
            by_f.setdefault(f, Counter(ok=0, fail=0, info=0))[type_] = count
    return by_f


Tally = tuple[Counter[str], dict[str, Counter[str]], Counter[str]]


def tally(history: History) -> Tally:
    """Count the invocations by function, the completions by function and type, and the errors by text."""
    if history.txns is not None:
        return _tally_txns(history.txns)
    if (table := history.table) is not None:
        kind = table.kind.copy()
        kind[list(table.odd)] = len(TYPES)
        return _tally_arrays(table.names, table.f, kind, table.error_texts())
    if (sessions := get_session_columns(history)) is not None:
        return _tally_sessions(sessions)
    columns = history.columns
    return _tally_ops(history.ops) if columns is None else _tally_arrays(columns.fs, columns.f, columns.kind, Counter())


def _tally_ops(ops: Sequence[Op]) -> Tally:
    kind = attrgetter("f", "type")
    counts = Counter(map(kind, ops))
    counts.subtract(Counter(kind(op) for op in ops if not op.is_client))
    by_f: dict[str, Counter[str]] = {}
    invocations: Counter[str] = Counter()
    for (f, type_), count in (+counts).items():
        if type_ == INVOKE:
            invocations[f] = count
        else:
            by_f.setdefault(f, Counter())[type_] = count
    errors = Counter([f"{op.type}: {str(op.error)[:120]}" for op in ops if op.error is not None and op.is_client and op.type != INVOKE])
    return invocations, by_f, errors


def _tally_arrays(names: Sequence[str], f: NDArray[Any], kind: NDArray[Any], errors: Counter[tuple[str, str]]) -> Tally:
    """Return the tally of the lines whose function is names[f] and whose type is TYPES[kind]. A kind of len(TYPES) is not counted."""
    import numpy as np

    shape = (len(names), len(TYPES) + 1)
    # Encode each (function, type) pair as one number, so that a single pass counts them all.
    pairs = f.astype(np.int32) * shape[1] + kind
    counts = sum(np.bincount(pairs[first : first + BATCH_LINES], minlength=shape[0] * shape[1]) for first in range(0, len(f), BATCH_LINES))
    named = list(zip(names, np.reshape(counts, shape)[:, :-1], strict=True))
    invocations = Counter({f: int(row[0]) for f, row in named if row[0]})
    by_f = {f: Counter(dict(zip(TYPES[1:], map(int, row[1:]), strict=True))) for f, row in named if row[1:].any()}
    return invocations, by_f, _shorten_errors(errors)


def _reword_error(counted: str) -> str:
    """Reword a key of the fact `errors`, which begins with the completion's type."""
    type_, _, error = counted.partition(": ")
    return f"{type_}: {reword_op_error(error)}"


def _shorten_errors(texts: Counter[tuple[str, str]]) -> Counter[str]:
    errors: Counter[str] = Counter()
    for (type_, text), count in texts.items():
        errors[f"{type_}: {text[:120]}"] += count
    return errors


def _tally_txns(txns: TxnColumns) -> Tally:
    """Return the tally of the columns of transactions."""
    import numpy as np

    invoked, *ended = np.bincount(txns.kind[txns.process >= 0], minlength=len(TYPES)).tolist()
    return Counter({"txn": invoked}), {"txn": Counter(dict(zip(TYPES[1:], ended, strict=True)))}, _shorten_errors(txns.error_texts())


def _tally_sessions(sessions: SessionColumns) -> Tally:
    """Return the tally of the columns of sessions."""
    ok, count = int(sessions.ok.sum()), len(sessions.ok)
    ended = Counter({type_: number for type_, number in (("ok", ok), ("fail", count - ok)) if number})
    errors = Counter(f"fail: {error}" for error in sessions.errors.values())
    errors += Counter({f"fail: {ABORTED_ERROR}": count - ok - len(sessions.errors)})
    return Counter({"txn": count}), {"txn": ended}, errors
