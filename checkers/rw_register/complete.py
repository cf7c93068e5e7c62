"""Run complete searches to decide the promised model when dependency inference leaves it open.

Anomalies rule models out, but with an unknown version order their absence shows nothing. A complete search considers every version order.
checkers.polygraph decides serializability and snapshot isolation in three variants each, and checkers.weak_isolation decides causal
consistency. Any other model holds if a stronger one among those holds.

The user may have assumed something about the order of each key's versions (`assumed`; see version_order.py). The searches ignore that. An
order that they find therefore counts only if its model itself guarantees those assumptions.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from splitbrain.checkers.models import implied
from splitbrain.checkers.rw_register.fast import has_serial_order
from splitbrain.checkers.rw_register.version_order import LINEARIZABLE, SEQUENTIAL
from splitbrain.checkers.rw_register.versions import Versions
from splitbrain.checkers.transactions import session_models
from splitbrain.checkers.transactions.txns import READ, UNSEEN, Txn
from splitbrain.harness.core.op import INFO, OK
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict

CAUSAL = "causal-cerone"
# Weakest first: for any other model, the first that implies it is checked.
SEARCHABLE_MODELS = ("snapshot-isolation", "serializable", "strong-session-snapshot-isolation", "strong-session-serializable",
         "strong-snapshot-isolation", "strict-serializable")  # fmt: skip
UNTIMED_MODELS = ("snapshot-isolation", "serializable")
MIN_TXNS_FOR_SLACK, SLACKS = 1000, (8, 16, 32, 64, 128, 256)  # above this size, first look for an order that nearly respects real time
MAX_TXNS_FOR_ALL_MODELS = 300  # up to this many transactions, check the other models too, so that `holds` is complete


@dataclass
class SearchResult:
    """What the searches found: the models that hold (with those they imply), further anomalies, and the reason if undecided."""

    holds: set[str] = field(default_factory=set)
    anomalies: list[Anomaly] = field(default_factory=list)
    counts: dict[str, int] = field(default_factory=dict)
    undecided: str = ""


def run_complete_searches(
    txns: Sequence[Txn], expected: str, violated: frozenset[str], assumed: Sequence[str], *, by_sessions: bool
) -> SearchResult:
    """Decide the promised model unless it is already violated. For a small history, decide the other models too."""
    result = SearchResult()
    if expected == session_models.SEQUENTIAL:
        expected = session_models.SESSION_SERIALIZABLE
    models_to_decide = [expected] if expected not in violated else []
    if len(txns) <= MAX_TXNS_FOR_ALL_MODELS:
        models_to_decide += [model for model in (CAUSAL, *SEARCHABLE_MODELS) if model not in violated and model != expected]
    for model in models_to_decide:
        if model in result.holds or model in violated:
            continue
        previous_reason = result.undecided
        if model in (CAUSAL, session_models.CAUSAL):
            violated |= _decide_causal(txns, model, result, assumed)
        elif model in session_models.MICRO_OP_MODELS:
            violated |= _decide_by_micro_ops(txns, model, result, assumed)
        else:
            violated |= _decide_by_order(txns, model, result, assumed, by_sessions, expected)
        # Only the reason why the promised model is undecided is reported.
        if model != expected:
            result.undecided = previous_reason
    return result


def _decide_by_micro_ops(txns: Sequence[Txn], model: str, result: SearchResult, assumed: Sequence[str]) -> frozenset[str]:
    """Decide PRAM or a session guarantee, apart from the user's assumptions. Update `result` and return the violated models."""
    from splitbrain.checkers.weak_isolation.micro_ops import check_micro_ops

    verdict = check_micro_ops(txns, model)
    if verdict.valid == "unknown":
        result.undecided = verdict.reason
    elif verdict.valid and not _satisfies_assumptions(model, assumed):
        result.undecided = _format_assumption_reason(model)
    elif verdict.valid:
        result.holds.add(model)
    return _add_anomalies(result, verdict)


def _decide_causal(txns: Sequence[Txn], model: str, result: SearchResult, assumed: Sequence[str]) -> frozenset[str]:
    """Decide causal consistency, apart from the user's assumptions. Update `result` and return the violated models."""
    from splitbrain.checkers.weak_isolation.checker import build_level_verdict
    from splitbrain.checkers.weak_isolation.levels import check_levels

    sessions = model == session_models.CAUSAL
    level_result = check_levels(txns, sessions=sessions)
    if level_result.violated_level is not None:
        return _add_anomalies(result, build_level_verdict(level_result, model, False))
    if level_result.unclear is not None:  # an ambiguous read was left out, which can only hide an anomaly
        result.undecided = f"whether {model} holds is not known: {build_level_verdict(level_result, model, False).reason}"
        return frozenset()
    if not _satisfies_assumptions(model, assumed):
        result.undecided = _format_assumption_reason(model)
        return frozenset()
    info_readers = [txn for txn in txns if txn.outcome == INFO and any(mop.kind == READ and mop.value is not UNSEEN for mop in txn.mops)]
    if info_readers and not _is_causal_with_info_reads(txns, sessions):
        result.undecided = (
            f"#{info_readers[0].call}, whose outcome is unknown, reports what it read; this checker cannot decide {model} with such reads"
        )
        return frozenset()
    result.holds |= implied([CAUSAL, model])
    return frozenset()


def _is_causal_with_info_reads(txns: Sequence[Txn], sessions: bool) -> bool:
    """Return whether causal consistency still holds when the reads of observed transactions with unknown outcome count too."""
    from splitbrain.checkers.weak_isolation.levels import check_levels

    versions = Versions(txns)
    if versions.repeated is not None:  # unknown which writer of a value was observed
        return False
    committed = versions.committed
    acknowledged = [txn._replace(outcome=OK) if committed[txn.number] else txn for txn in txns]
    return check_levels(acknowledged, sessions=sessions).violated_level is None


def _decide_by_order(
    txns: Sequence[Txn], model: str, result: SearchResult, assumed: Sequence[str], by_sessions: bool, expected: str
) -> frozenset[str]:
    """Decide a model by searching for an order, apart from the user's assumptions. Update `result` and return the violated models.

    A model outside SEARCHABLE_MODELS is decided only if a stronger one holds.
    """
    from splitbrain.checkers.polygraph.verdicts import check_serial

    searched_model = find_searchable_model(model)
    if searched_model is None:
        return frozenset()
    # A large history is tried with the fast heuristic first. Any serial order, even one that bends real time, satisfies
    # these models.
    if (
        len(txns) > MIN_TXNS_FOR_SLACK
        and searched_model in UNTIMED_MODELS
        and not by_sessions
        and _satisfies_assumptions(searched_model, assumed)
        and has_serial_order(txns, SLACKS)
    ):
        result.holds |= implied(["serializable"])
        return frozenset()
    verdict = check_serial(txns, searched_model, by_sessions=by_sessions)
    satisfied_models = implied(verdict.holds) if verdict.valid is True else frozenset()
    compatible_models = frozenset(satisfied for satisfied in satisfied_models if _satisfies_assumptions(satisfied, assumed))
    result.holds |= implied(compatible_models)
    if model == expected and model not in result.holds:
        result.undecided = _format_undecided_reason(verdict, model, searched_model, bool(satisfied_models))
    return _add_anomalies(result, verdict) if verdict.valid is False else frozenset()


def find_searchable_model(model: str) -> str | None:
    """Return the weakest of SEARCHABLE_MODELS that is or implies this model, or None."""
    return model if model in SEARCHABLE_MODELS else next((stronger for stronger in SEARCHABLE_MODELS if model in implied([stronger])), None)


def _add_anomalies(result: SearchResult, verdict: Verdict) -> frozenset[str]:
    """Add the verdict's anomalies of types not seen so far, and return the models that they rule out."""
    new_anomalies = [anomaly for anomaly in verdict.anomalies if anomaly.type not in result.counts]
    result.anomalies += new_anomalies
    result.counts.update({anomaly.type: verdict.counts[anomaly.type] for anomaly in new_anomalies})
    return frozenset(model for anomaly in new_anomalies for model in anomaly.rules_out)


def _satisfies_assumptions(model: str, assumed: Sequence[str]) -> bool:
    """Return whether every order that the model allows satisfies the assumptions. Every model satisfies wfr-keys."""
    implied_models = implied([model])
    sessions = "strong-session-snapshot-isolation" in implied_models
    real_time = "strong-snapshot-isolation" in implied_models
    return (SEQUENTIAL not in assumed or sessions) and (LINEARIZABLE not in assumed or real_time)


def _format_assumption_reason(model: str) -> str:
    return (
        f"no anomaly violates {model}, and an order that explains all reads exists, but it may contradict what was assumed about the keys"
    )


def _format_undecided_reason(verdict: Verdict, model: str, searched_model: str, order_found: bool) -> str:
    if verdict.valid == "unknown":
        return f"no anomaly violates {model}; whether {searched_model} holds is unknown: {verdict.reason}"
    if order_found:
        return _format_assumption_reason(model)
    if model != searched_model:
        return f"no anomaly violates {model}, but {searched_model}, which would imply it, does not hold"
    return ""
