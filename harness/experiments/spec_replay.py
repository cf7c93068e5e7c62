"""Replays TLC's counterexample on real nodes, first without the pattern and then with it.

This shows that the real system has the model's anomaly, and that the pattern (the technique that the spec models) prevents it under the
same order of events. `specs.py` finds the counterexample for a *position*, one setting of the spec's switches. `counterexample.py` converts
it to steps, and ordinary runs and checkers give the verdicts.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.run import StepPlayed
from splitbrain.harness.core.verdicts.undecided import Undecided
from splitbrain.harness.experiments.batch import run_in_subprocess
from splitbrain.harness.experiments.counterexample import Replay, build_replay_plan, convert_counterexample, list_action_labels, read_replay
from splitbrain.harness.experiments.specs import Position, Spec, resolve_constants, run_tlc
from splitbrain.harness.store.events import read_events


class ReplayRun(NamedTuple):
    """The outcome of one replay run: its verdict, anomalies, first anomaly message and impossible steps (`undone`)."""

    valid: Any
    anomalies: Mapping[str, int]
    witness: str
    undone: Sequence[str]
    folder: Path | None
    says: str


class ReplayResult(NamedTuple):
    """A replay's output lines and exit code: 0 if the system behaves like the model, 1 if not, 2 without a verdict."""

    lines: Sequence[str]
    code: int
    undecided: Undecided | None = None


def replay(spec: Spec, position: Position, overrides: Mapping[str, str], java: str, jar: Path, store: str) -> ReplayResult:
    """Replay a position's counterexample without and with the pattern. Raise UsageError if these constants give no counterexample."""
    table = read_replay(spec)
    constants = resolve_constants(spec, position, overrides)
    tlc_result = run_tlc(spec, constants, java, jar)
    if tlc_result.error:
        return ReplayResult([f"undecided: {tlc_result.error}"], 2, Undecided(tlc_result.error))
    if not tlc_result.broken:
        assignments = ", ".join(f"{name}={text}" for name, text in constants.items())
        raise UsageError(f"with {assignments} {spec.name} holds: there is nothing to replay", way_out="give other constants")
    steps = convert_counterexample(table, constants, tlc_result.steps)
    lines = [f"TLC ({tlc_result.seconds:.1f} s): " + ", ".join(list_action_labels(table, constants, tlc_result.steps))]
    without_pattern = run_replay_steps(table, constants, steps, store)
    reproduced = (
        without_pattern.valid is False and any(without_pattern.anomalies.get(kind) for kind in table.expect) and not without_pattern.undone
    )
    lines += _format_run("real nodes", without_pattern)
    # Repeat the same steps with the first position in which the invariant holds. The user's overrides must not touch the switches.
    safe_position = next(each for each in spec.positions if not each.broken)
    with_pattern = run_replay_steps(
        table, resolve_constants(spec, safe_position, {k: v for k, v in overrides.items() if k not in position.constants}), steps, store
    )
    lines += _format_run(f"the same steps with {safe_position.name}", with_pattern)
    if run := next((run for run in (without_pattern, with_pattern) if run.valid not in (True, False)), None):
        return ReplayResult(lines, 2, Undecided(run.says, str(run.folder or "")))
    matches_model = reproduced and with_pattern.valid is True
    lines.append(
        "the store has the model's anomaly, and the pattern prevents it" if matches_model else "the store does NOT behave like the model"
    )
    return ReplayResult(lines, 0 if matches_model else 1)


def run_replay_steps(table: Replay, constants: Mapping[str, str], steps: Sequence[dict[str, Any]], store: str) -> ReplayRun:
    """Execute the steps as one run in a child process."""
    result = run_in_subprocess(build_replay_plan(table, constants, steps, store))
    if result.folder is None:
        return ReplayRun(None, {}, "", [], None, result.says)
    results = result.results
    played = read_events(result.folder / "events.jsonl").select(StepPlayed)
    impossible_steps = [f"{step.action or step.do}: {step.says}" for step in played if not step.done]
    witness = results["anomalies"][0]["message"] if results["anomalies"] else ""
    return ReplayRun(results["valid"], results["counts"], witness, impossible_steps, result.folder, results["reason"])


def _format_run(title: str, run: ReplayRun) -> list[str]:
    verdict = {True: "valid", False: "invalid", None: "not checked"}.get(run.valid, "unknown")
    details = ", ".join(run.anomalies) or run.says
    lines = [f"{title}: {verdict}{f', {details}' if details else ''}" + (f"  ({run.folder})" if run.folder else "")]
    lines += [f"  {run.witness}"] if run.witness else []
    lines += [f"  step not possible: {each}" for each in run.undone[:3]]
    return lines + ([f"  and {len(run.undone) - 3} more"] if len(run.undone) > 3 else [])
