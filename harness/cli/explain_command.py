"""`splitbrain explain PATH`: shows the witness of each anomaly in an invalid history.

With --minimize it writes the smallest history that still has the anomaly. It uses the same checkers and exit codes as `check`.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.cli.options import check_question, run_or_file
from splitbrain.harness.cli.stored_verdict import use_stored_verdict
from splitbrain.harness.errors import UsageError
from splitbrain.harness.history.write import write_history
from splitbrain.harness.judge.case import Case, Question, read_case, read_record
from splitbrain.harness.judge.infer import infer_model
from splitbrain.harness.judge.judging import judge_case
from splitbrain.harness.judge.shrink import shrink
from splitbrain.harness.messages.diagram import diagram
from splitbrain.harness.naming import named
from splitbrain.harness.registry import NeedsCode
from splitbrain.harness.report.explain import explain
from splitbrain.harness.report.failures import isolated
from splitbrain.harness.report.summary import summary
from splitbrain.harness.report.text import verdict_text
from splitbrain.harness.store.results import Results
from splitbrain.harness.words import printable_lines, times


class OutputOptions(NamedTuple):
    """The output options of `explain`. `most` limits the anomalies shown; `patience` limits --minimize, in seconds."""

    minimize: bool = False
    out: Path | None = None
    anomaly: str = ""
    most: int = 3
    patience: float = 120.0
    dot: Path | None = None


def explain_command(path: Path, question: Question, telling: OutputOptions) -> int:
    """Check the history and explain its anomalies, shrinking it first with --minimize. Return the verdict's exit code."""
    check_question(question)
    _check_telling(telling)
    path = run_or_file(path)
    try:
        case, results = _judge(path, question, telling)
    except OSError as error:
        raise UsageError(f"{path} cannot be read: {error.strerror}", way_out="give a run's folder or a history file") from error
    shown = [found for found in results.anomalies if telling.anomaly in ("", found.type)]
    if telling.anomaly and not shown:
        present = ", ".join(results.counts) or "none"
        raise UsageError(f"{path} has no anomaly {telling.anomaly!r}", way_out=f"it has: {present}")
    if telling.minimize and shown:
        return _minimize(path, case, results, question, telling, shown[0].type)
    print(_told(case, results, telling.most, telling.anomaly))
    _draw(results, telling, telling.anomaly)
    return results.exit_code


def _judge(path: Path, question: Question, output: OutputOptions) -> tuple[Case, Results]:
    """Read and check the history.

    If that needs untrusted code from someone else's run, use the stored witnesses instead. Shrinking cannot: it needs the checkers.
    """
    try:
        case = read_case(path, question)
    except NeedsCode as refusal:
        stored = None if output.minimize else use_stored_verdict(path, question, str(refusal))
        if stored is None:
            raise
        return read_record(path), stored
    return case, judge_case(case, question)


def _check_telling(output: OutputOptions) -> None:
    """Raise UsageError if the output options are invalid."""
    out, patience = output.out, output.patience
    if output.most < 1:
        raise UsageError(f"--most is {output.most}", way_out="give how many anomalies to explain, 1 or more")
    if not patience >= 0:
        raise UsageError(f"--patience is {patience:g}", way_out="give the seconds that --minimize may take")
    if out is not None and not output.minimize:
        raise UsageError("--out names the file that --minimize writes, but --minimize is missing", way_out="give both, or neither")
    for file in (out, output.dot):
        if file is not None and (file.is_dir() or not file.absolute().parent.is_dir()):
            why = "it is a folder" if file.is_dir() else f"there is no folder {file.parent}"
            raise UsageError(f"{file} cannot be written: {why}", way_out="make the folder, or give another path")


def _draw(results: Results, output: OutputOptions, type_: str) -> None:
    """Write pictures of the explained cycles, if --dot is given."""
    if output.dot is None:
        return
    from splitbrain.harness.report.cycle_picture import dot

    text = dot([found for found in results.anomalies if type_ in ("", found.type)][: output.most])
    if not text:
        print(f"\n{output.dot} is not written: none of these anomalies is a cycle of transactions")
        return
    try:
        output.dot.write_text(text)
    except OSError as error:
        raise UsageError(f"{output.dot} cannot be written: {error.strerror}", way_out="give another path") from error
    count = text.count("digraph ")
    print(f"\n{output.dot}: {count} {'cycle' if count == 1 else 'cycles'} drawn; dot -Tsvg -O {output.dot} makes images of them")


def _told(case: Case, results: Results, most: int, type_: str) -> str:
    shown = [found for found in results.anomalies if type_ in ("", found.type)]
    if not shown:
        return printable_lines(verdict_text(results, in_full=True))
    parts = summary(results)
    for number, anomaly in enumerate(shown[:most], 1):
        with isolated("the explanation of an anomaly", results.path):
            parts += ["", f"── {number} of {len(shown)} ".ljust(118, "─"), "", named(explain(anomaly, case.history), results.nodes)]
            parts += ["", "Messages:", *messages] if (messages := diagram(Path(case.path), anomaly)) else []
    if len(shown) > most:
        parts += ["", f"{len(shown) - most} more: --most {len(shown)} shows them all"]
    if results.not_:
        holds = ", ".join(results.holds) or "none that is known"
        parts += ["", f"Weakest models ruled out: {', '.join(results.not_)}. Strongest that still hold: {holds}."]
    return printable_lines("\n".join(parts))


def _choose_output(path: Path) -> Path:
    """Return the default output file of --minimize: in the run folder, or in the current folder for a history file."""
    if not path.is_dir():
        return Path(f"{path.name.partition('.')[0] or 'history'}.minimal.jsonl")
    if not os.access(path, os.W_OK):
        raise UsageError(f"{path} is read-only, so the minimal history cannot be stored there", way_out="add --out minimal.jsonl")
    return path / "minimal.jsonl"


def _minimize(path: Path, case: Case, results: Results, question: Question, output: OutputOptions, type_: str) -> int:
    out_path = output.out or _choose_output(path)
    original = next(found for found in results.anomalies if found.type == type_)
    shrunk = shrink(case, original, question, lambda line: print(line, file=sys.stderr), output.patience)
    name = question.as_model or infer_model(case.history)
    if name and ".py" not in name:
        shrunk.history.header["model"] = name  # the model may not be inferable from fewer operations
    write_history(shrunk.history, out_path)
    before, after = case.history.operations, shrunk.history.operations
    left = f"{out_path}: {after} of {before} operations, still {type_}"
    end = "Nothing more can be left out" if shrunk.smallest else "It may shrink further with a higher --patience"
    print(left + f". {end} (asked {times(shrunk.asked)}).\n", flush=True)
    small = case._replace(history=shrunk.history)
    rechecked = judge_case(small.clients_only() if case.context.is_run else small, question)  # the small file lacks the run's plan and logs
    rechecked.path = str(out_path)
    print(_told(small, rechecked, output.most, type_))
    _draw(rechecked, output, type_)
    return results.exit_code
