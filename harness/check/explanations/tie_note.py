"""Warns if a finding in a history file has an operation that began at the very time at which another one ended.

The order of the lines then decides. With a coarse clock, and lines that were sorted by it, the two may really have overlapped.
"""

from __future__ import annotations

from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History
from splitbrain.harness.store.results import Results

REAL_TIME_MODELS = frozenset(
    {"linearizable", "strict-serializable", "strong-snapshot-isolation", "strong-read-committed", "strong-read-uncommitted"}
)
MAX_OPS = 200  # of one anomaly


def note_tie(history: History, results: Results) -> list[str]:
    """Return a warning about the first tie, if each violation that is shown needs real time and has one."""
    violations = [anomaly for anomaly in results.anomalies if anomaly.type in results.broken] or results.anomalies
    if history.by_sessions or not violations:
        return []
    ties = []
    for anomaly in violations:
        tie = _find_tie(history, anomaly)
        if tie is None:
            return []
        ties.append(tie)
    ended, begun = ties[0]
    return [
        f"the finding may rest on a tie: #{begun.index} began at the same time as #{ended.index} ended, so the order of the lines "
        "decided; with a coarse clock, the two may have overlapped"
    ]


def _find_tie(history: History, anomaly: Anomaly) -> tuple[Op, Op] | None:
    if not anomaly.rules_out or not REAL_TIME_MODELS.issuperset(anomaly.rules_out):
        return None
    ops = [history.ops[index] for index in sorted(anomaly.ops)[-MAX_OPS:]]
    if not any(op.time for op in ops):  # the file has no times
        return None
    ended: dict[int, list[Op]] = {}
    for op in ops:
        if op.type == OK:
            ended.setdefault(op.time, []).append(op)
        elif op.type == INVOKE:
            for earlier in ended.get(op.time, ()):
                if earlier.process != op.process:
                    return earlier, op
    return None
