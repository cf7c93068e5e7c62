"""Tells which violations rest on acknowledgements that look like errors.

A client stores such a reply in its completion's `ext`. The history is then checked again as if the outcome of those writes were unknown. A
violation that disappears is one only if they really succeeded.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from msgspec.structs import replace

from splitbrain.harness.check.interface.protocol import Checker
from splitbrain.harness.check.jobs.budget import Job, run_jobs
from splitbrain.harness.check.jobs.case import Case, CheckRequest, is_builtin_check
from splitbrain.harness.check.witnesses.verify import check_conforming
from splitbrain.harness.core.op import DOUBTFUL_REPLY, INFO, MISSING_ID, OK, Op
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.checker_rulings import list_violations
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History
from splitbrain.harness.history.keys import has_named_key


def weigh_doubtful_replies(
    case: Case, request: CheckRequest, checkers: Mapping[str, Checker], invalid: Mapping[str, Verdict]
) -> list[Anomaly]:
    """Set `rests_on` of the violations that such replies may explain. Return further examples, if they may explain all reported ones."""
    doubtful = _find_doubtful(case.history)
    if not doubtful:
        return []
    cautious = History(case.history.ops, case.history.header)
    cautious.replace_ops([replace(op, type=INFO) for op in doubtful])
    jobs = []
    for spec in case.clients_only().specs:
        if spec.name in invalid:
            judge = partial(check_conforming, checkers[spec.name], cautious, case.context)
            jobs.append(Job(spec.name, judge, is_builtin_check(checkers[spec.name], spec, request)))
    further = []
    for name, second in run_jobs(jobs, *request.budget).items():
        further += _mark_explained(invalid[name], list_violations(second), doubtful)
    return further


def describe_doubtful_replies(history: History) -> list[str]:
    """Return a warning that counts such replies and quotes the first, if there are any."""
    doubtful = _find_doubtful(history)
    if not doubtful:
        return []
    amount = format_count(len(doubtful), "write")
    return [f"{amount} counted as acknowledged despite an answer that looks like an error: {doubtful[0].ext[DOUBTFUL_REPLY]}"]


def check_missing_ids(history: History) -> dict[str, Verdict]:
    """Return an unknown verdict, under its name, if writes reported success without an id. The application may have swallowed an error."""
    writes = _find_doubtful(history, MISSING_ID, INFO)
    if not writes:
        return {}
    headline = f"{format_count(len(writes), 'write')} reported success without an id, and may have been lost"
    hint = "if that answer means an error, add `text` or `json` to `ok` so that it does not match; otherwise fix the application"
    return {"missing-id": Verdict.unknown("missing-id", headline, str(writes[0].ext[MISSING_ID]), hint)}


def _find_doubtful(history: History, mark: str = DOUBTFUL_REPLY, outcome: str = OK) -> list[Op]:
    arrays = history.table or history.txns
    if arrays is not None and arrays.data.find(mark.encode()) < 0:  # a large history is not decoded in vain
        return []
    return [op for op in history.ops if op.type == outcome and isinstance(op.ext, dict) and mark in op.ext]


def _get_key(op: Op) -> Any:
    return op.value["key"] if has_named_key(op.value) else None


def _mark_explained(verdict: Verdict, remaining: Sequence[Anomaly], doubtful: Sequence[Op]) -> list[Anomaly]:
    """Mark the violations on keys with a doubtful write, unless the second check has found one there too."""
    violations = list_violations(verdict)
    assumption = ""  # the same for all, since each answer may have its own id
    for anomaly in violations:
        on_key = [op for op in doubtful if _get_key(op) == anomaly.key]
        if not on_key or any(other.key == anomaly.key for other in remaining):
            continue
        reply = next((op for op in on_key if op.index in anomaly.ops), on_key[0]).ext[DOUBTFUL_REPLY]
        anomaly.witness = anomaly.witness | {DOUBTFUL_REPLY: reply}
        assumption = assumption or f"assumes that an answer such as {reply} acknowledges a write"
        anomaly.rests_on = [*anomaly.rests_on, assumption]
    # A verdict keeps only some examples. If all of those are doubtful, it must still show that another is not.
    if not all(anomaly.rests_on for anomaly in violations):
        return []
    return [each for each in remaining[:1] if all(each.key != other.key for other in violations)]
