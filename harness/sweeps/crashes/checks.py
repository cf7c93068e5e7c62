"""Checks a session's history between two crashes, inside the run's process. A stored run is checked again by the usual means."""

from __future__ import annotations

import textwrap
from bisect import bisect_left
from collections import Counter

from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.check.jobs.checker_options import make_checker
from splitbrain.harness.check.witnesses.verify import check_and_verify
from splitbrain.harness.compiled.policy import NotCompiled, run_without_compiling
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.history.history import History
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.store.results import Results, combine_verdicts
from splitbrain.harness.sweeps.crashes.session import Session

NODE_CHECKERS = (CheckerSpec("not-recovered"), CheckerSpec("unexpected-exit"))
MAX_EFFECT_CHARS = 300


def check_session(setup: Setup, session: Session, events: Events, reads_began_ns: int) -> Results:
    """Return the verdict on the session so far, with the reads since this time as its final reads. `events` are those of the session."""
    workload = session.workload
    history = History(list(session.ops))
    phases = [Phase("final", reads_began_ns, max([reads_began_ns, *(op.time for op in session.ops[-1:])]) + 1)]
    expected = setup.plan.expected or workload.model
    context = CheckContext(expected, list(workload.context.nodes), phases, events=events.for_users(), is_run=True)
    specs = [spec for spec in (*workload.judges(), *setup.target.judges(setup.plan.target_options)) if not spec.informs]
    verdicts = {spec.name: _check(spec, history, context) for spec in specs}
    verdicts |= {spec.name: verdict for spec in NODE_CHECKERS if (verdict := _check(spec, history, context)).valid is False}
    if missing := _describe_missing_reads(session, reads_began_ns):
        verdicts["reads"] = Verdict.unknown("no-final-read", missing)
    return combine_verdicts(str(session.path), verdicts, expected, [])


def _describe_missing_reads(session: Session, since_ns: int) -> str:
    """Return which of the workload's required final reads did not succeed, or ""."""
    reads = session.ops[bisect_left(session.ops, since_ns, key=lambda op: op.time) :]
    for require in (each for each in session.workload.requires() if each.where == "final"):
        succeeded = Counter(op.node for op in reads if op.type == OK and op.f == require.f)
        if missing := [node for node in session.workload.context.nodes if succeeded[node] < require.per_node]:
            error = next((f": {op.error}" for op in reversed(reads) if op.error), "")
            return f"no {require.f} succeeded on {', '.join(missing)}{error}"
    return ""


def _check(spec: CheckerSpec, history: History, context: CheckContext) -> Verdict:
    checker = make_checker(spec, CheckRequest())
    try:
        return run_without_compiling(lambda: check_and_verify(checker, history, context))  # the compiler would take minutes
    except NotCompiled:
        return Verdict.unknown("not-compiled", "the history needs compiled code", hint="`splitbrain prepare --kernels` builds it")


def describe_effect(results: Results) -> str:
    """Say in a few words what is wrong with an invalid history: "12 acknowledged writes lost"."""
    worst = results.broken[0]
    if lost := sum(each.on_no_node for each in results.at_end):
        others = [type_ for type_ in results.broken if not type_.startswith("lost")]
        return f"{format_count(lost, 'acknowledged write')} lost" + (f" (also found: {', '.join(others)})" if others else "")
    anomaly = next((each for each in results.anomalies if each.type == worst), None)
    if anomaly is not None and worst == "not-recovered":
        return textwrap.shorten(f"it does not start again: {anomaly.witness['says']}", MAX_EFFECT_CHARS, placeholder=" …")
    return textwrap.shorten(f"{worst}: {anomaly.message}" if anomaly is not None else worst, MAX_EFFECT_CHARS, placeholder=" …")
