"""The entry point of the weak-isolation checker; the package docstring describes what it decides.

Each level implies the weaker ones, so only the strongest that holds is reported, and violating a level violates all stronger ones. Other
models are ruled out according to checkers/data/models.tsv. If the promised model is stronger than causal and not ruled out, the verdict is
unknown.

Source: Biswas & Enea, OOPSLA 2019; Møldrup & Pavlogiannis, AWDIT, PLDI 2025.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Any, ClassVar

from splitbrain.checkers import signatures
from splitbrain.checkers.models import implied, load_model_table, model_named, ruled_out
from splitbrain.checkers.transactions.initial_value import InitialValueOption
from splitbrain.checkers.transactions.session_models import CAUSAL, MICRO_OP_MODELS
from splitbrain.checkers.transactions.txns import Txn, format_value, read_register_txns
from splitbrain.checkers.weak_isolation.explanation import (
    LEVEL_NAMES,
    explain_cycle,
    explain_finding,
    violated_level_names,
    weakest_ruled_out,
)
from splitbrain.checkers.weak_isolation.graph import Level
from splitbrain.checkers.weak_isolation.levels import CYCLE_TYPE_BY_LEVEL, LevelResult, check_levels
from splitbrain.checkers.weak_isolation.reads_from import FINDING_TYPES, INITIAL, AmbiguousRead
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.verdicts.verdict import ALLOWED_ANOMALIES, Anomaly, Reason, Valid, Verdict
from splitbrain.harness.history.arrays.session_columns import get_session_columns
from splitbrain.harness.history.history import History

CERONE = "causal-cerone"
SEVERITY = (*FINDING_TYPES, *(type_ + suffix for type_ in CYCLE_TYPE_BY_LEVEL.values() for suffix in ("", "-process")))


class WeakIsolation(InitialValueOption):
    """Checks the weak isolation levels. `consistency` is the promised model; the default is the context's, or causal."""

    name: ClassVar[str] = "weak-isolation"
    signature = signatures.REGISTER_TXNS
    options: ClassVar[dict[str, Option]] = InitialValueOption.starting

    def __init__(self, consistency: str = "", initial: Any = None) -> None:
        self.initial = initial
        self.consistency = model_named(consistency) if consistency else ""

    @staticmethod
    def decides(expected: str) -> bool:
        """Return whether the promised model is one of the three levels, or weaker."""
        return is_decidable(model_named(expected)) or model_named(expected) in MICRO_OP_MODELS

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with the facts "txns", "ok", "fail", "info" and "sessions".

        `holds` is the strongest level that is satisfied. Counts are of reads, or of components that have a cycle.
        """
        expected = self.consistency or model_named(context.expected or "causal")
        has_first_txn = bool(history.header.get("first_txn"))
        if expected in MICRO_OP_MODELS:
            from splitbrain.checkers.weak_isolation.micro_ops import check_micro_ops

            return self.add_initial_note(check_micro_ops(self.replace_initial(read_register_txns(history)), expected, has_first_txn))
        result = _check_large(history, has_first_txn, _required_level(expected), self.initial)
        result = result or check_levels(self.replace_initial(read_register_txns(history)), sessions=True, first=has_first_txn)
        return self.add_initial_note(build_level_verdict(result, expected, history.by_sessions))


def _required_level(expected: str) -> Level:
    """Return the weakest level that decides this model."""
    return next((level for level, name in LEVEL_NAMES.items() if expected in implied([model_named(name)])), Level.CAUSAL)


def _check_large(history: History, has_first_txn: bool, wanted_level: Level, initial: Any) -> LevelResult | None:
    """Return the result of the fast path, or None if the history is small or too unusual for it."""
    columns = get_session_columns(history)
    if columns is not None and initial is not None:
        columns = columns.with_initial_value(initial)
    if columns is None:
        return None
    from splitbrain.checkers.weak_isolation.fast import check_session_columns

    return check_session_columns(columns, has_first_txn, wanted_level)


def build_level_verdict(result: LevelResult, expected: str, by_sessions: bool) -> Verdict:
    """Return the verdict for the promised model."""
    if not result.seen:
        reason = "no transaction that read anything succeeded, so nothing was observed"
        return Verdict.unknown("nothing-observed", reason, facts=result.figures)
    counts = result.counts + Counter({cycles.type: cycles.found for cycles in result.cycles})
    # `causal` always includes session order, and `causal-cerone` never. The two weaker levels do in a history of sessions.
    session_violations = violated_level_names(result.violated_level) if by_sessions and result.violated_level is not None else []
    by_sessions = by_sessions and expected != CERONE
    violated_names = session_violations if by_sessions else []
    violated = {model_named(name) for name in violated_names} | ruled_out(counts)
    if result.violated_level is not None:
        violated.add(CAUSAL)
    checked = [name for level, name in reversed(LEVEL_NAMES.items()) if level <= result.upto]
    # A level holds only if a check for it would pass, also when the expected model ignores the sessions.
    holding = [name for name in checked if model_named(name) not in violated and name not in session_violations][:1]
    if not by_sessions and result.upto == Level.CAUSAL and CAUSAL in violated and CERONE not in violated:
        holding = [CERONE]
    valid: Valid = True
    allowed = ", ".join(sorted(counts, key=SEVERITY.index))
    reasons = [Reason(ALLOWED_ANOMALIES, f"{expected} allows what was found", allowed)] if counts else []
    if not counts and result.upto < Level.CAUSAL:
        reasons = [Reason("not-checked", "whether causal holds too was not checked, as it takes longer and was not requested")]
    if expected in violated:  # by name only: a level with sessions implies nothing about other models
        valid, reasons = False, []
    elif result.unclear is not None:
        valid, reasons, holding = "unknown", [Reason("ambiguous-history", _format_ambiguous_read(*result.unclear))], []
    elif not is_decidable(expected):
        valid, reasons = "unknown", [Reason("model-not-decided", f"read-committed, read-atomic and causal do not decide {expected}")]
    return Verdict(
        valid,
        reasons=reasons,
        anomalies=_explain_anomalies(result, by_sessions),
        counts={type_: counts[type_] for type_ in SEVERITY if counts[type_]},
        not_models=weakest_ruled_out(violated if by_sessions or expected == CAUSAL else violated - {CAUSAL}, by_sessions),
        holds=holding,
        facts=result.figures,
    )


def is_decidable(expected: str) -> bool:
    """Return whether a model is one of the three levels, or weaker."""
    return expected == CAUSAL or expected in load_model_table().implies[CERONE]


def _explain_anomalies(result: LevelResult, by_sessions: bool) -> list[Anomaly]:
    anomalies = [explain_finding(finding, order, by_sessions) for finding, order in result.shown]
    anomalies += [
        explain_cycle(cycles.type, cycles.level, steps, order, by_sessions) for cycles in result.cycles for order, steps in cycles.cycles
    ]
    return sorted(anomalies, key=lambda anomaly: SEVERITY.index(anomaly.type))


def _format_ambiguous_read(ambiguous_read: AmbiguousRead, txns: Sequence[Txn]) -> str:
    mop = txns[ambiguous_read.reader].mops[ambiguous_read.at]
    value = "null" if mop.value is None else format_value(mop.value)
    writers = ["the initial state" if number == INITIAL else f"#{txns[number].call}" for number in ambiguous_read.writers]
    return (
        f"#{txns[ambiguous_read.reader].call} read {value} in {format_value(mop.key)}, which has several possible writers "
        f"({', '.join(writers)})"
    )
