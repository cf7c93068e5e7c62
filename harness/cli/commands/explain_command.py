"""`splitbrain explain PATH`: shows the witness of each anomaly in an invalid history.

With --minimize it writes the smallest history that still has the anomaly. It uses the same checkers and exit codes as `check`.
"""

from __future__ import annotations

import os
import shlex
import sys
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.check.checking import check_case, check_run
from splitbrain.harness.check.jobs.case import Case, CheckRequest, read_recorded_case
from splitbrain.harness.check.jobs.infer import infer_model
from splitbrain.harness.check.shrink import shrink
from splitbrain.harness.cli.options import resolve_history_path, validate_request
from splitbrain.harness.cli.output_files import GRAPH, HISTORY, check_history_output, check_output_file
from splitbrain.harness.cli.stored_verdict import choose_history_run, use_stored_verdict
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.registry import UntrustedCodeError
from splitbrain.harness.core.util.formatting import escape_lines, format_times
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.experiments.crash_names import name_crash
from splitbrain.harness.history.write import write_history
from splitbrain.harness.report.crashes import CRASH
from splitbrain.harness.report.explain import explain_anomaly
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.report.key_names import find_run_prefix
from splitbrain.harness.report.kinds import RunReport, make_report
from splitbrain.harness.report.message_diagram import draw_anomaly_messages
from splitbrain.harness.report.statements import SQL_LABEL
from splitbrain.harness.report.summary import format_summary, get_output_width
from splitbrain.harness.report.text import format_verdict
from splitbrain.harness.report.violations import choose_headline_anomaly
from splitbrain.harness.store.results import Results


class OutputOptions(NamedTuple):
    """The output options of `splitbrain explain`. `most` limits the anomalies shown; `patience` limits --minimize, in seconds."""

    minimize: bool = False
    out: Path | None = None
    anomaly: str = ""
    most: int = defaults.MOST_EXPLAINED
    patience: float = defaults.MINIMIZE_PATIENCE
    dot: Path | None = None


def explain_command(path: Path, request: CheckRequest, output: OutputOptions) -> int:
    """Check the history and explain its anomalies, shrinking it first with --minimize. Return the verdict's exit code."""
    validate_request(request)
    _validate_output_options(output)
    path = resolve_history_path(path)
    needs_one_history = output.minimize or output.dot or output.anomaly
    source = choose_history_run(path, output.anomaly) if needs_one_history else path
    try:
        case, results = _check_history(source, request, output)
    except OSError as error:
        raise UsageError(f"{path} cannot be read: {error.strerror}", way_out="give a run's folder or a history file") from error
    if results.assessed is not None:
        return _explain_rows(results, request, output)
    if case is None:
        return _explain_findings(make_report(results), request, output)
    selected = _rank_anomalies(results, output.anomaly)
    if output.anomaly and not selected:
        present = ", ".join(dict.fromkeys([*results.counts, *map(_name_anomaly, results.anomalies)])) or "none"
        raise UsageError(f"{path} has no anomaly {output.anomaly!r}", way_out=f"available: {present}")
    if output.minimize and selected:
        return _minimize(path, case, results, request, output, selected[0].type)
    print(_format_explanation(case, results, output.most, output.anomaly))
    _write_cycle_graphs(results, output, output.anomaly)
    return results.exit_code


def _name_anomaly(anomaly: Anomaly) -> str:
    """Return the name that `search` and `shrink` give an anomaly."""
    return name_crash(anomaly.kind) if anomaly.type == CRASH and anomaly.kind else anomaly.type


def _select_anomalies(results: Results, wanted: str) -> list[Anomaly]:
    """Return the anomalies with this type or name, or all for ""."""
    return [anomaly for anomaly in results.anomalies if wanted in ("", anomaly.type, _name_anomaly(anomaly))]


def _rank_anomalies(results: Results, wanted: str) -> list[Anomaly]:
    """Return the selected anomalies: the headline's example, then the others of its type, then the others that make the verdict."""
    example = choose_headline_anomaly(results)
    if example is None:
        return []
    selected = _select_anomalies(results, wanted)
    return sorted(selected, key=lambda anomaly: (anomaly is not example, anomaly.type != example.type, anomaly.type not in results.broken))


def _explain_rows(results: Results, request: CheckRequest, output: OutputOptions) -> int:
    """Print an assessment's table, and explain each part that has a finding."""
    from splitbrain.harness.report.assessment.report import AssessmentReport
    from splitbrain.harness.report.assessment.rows import list_played

    report = AssessmentReport(results)
    rows = [row for row in list_played(results) if row.findings]
    print("\n".join(report.format_summary(get_output_width())) if rows else report.format(in_full=True))
    for row in rows:
        own = report.get_part(row)
        print("", report.format_title(row), "", sep="\n", flush=True)
        with isolate_failure(f"explaining {own.path}", results.path):
            print(_format_explanation(read_recorded_case(Path(own.path)), own, output.most, ""))
    return results.exit_code


def _explain_findings(report: RunReport, request: CheckRequest, output: OutputOptions) -> int:
    """Print the findings of a run without a history, and explain the runs that show them."""
    if output.minimize or output.dot or output.anomaly:
        option = "--minimize" if output.minimize else "--dot" if output.dot else "--anomaly"
        hint = f"leave it out: `splitbrain explain` then shows {report.explained}"
        raise UsageError(f"{option} does not apply to {report.results.path}, which has no history of its own", way_out=hint)
    print("\n".join([*report.format_summary(get_output_width()), *report.format_details(output.most)]))
    for number, run in enumerate(report.list_finding_runs()[: output.most], 1):
        print("", f"── the run of finding {number} ".ljust(118, "─"), "", sep="\n", flush=True)
        with isolate_failure(f"explaining {run}", report.results.path):
            explain_command(run, request, output._replace(most=1))
    return report.results.exit_code


def _check_history(path: Path, request: CheckRequest, output: OutputOptions) -> tuple[Case | None, Results]:
    """Read and check the history.

    If that needs untrusted code from someone else's run, use the stored witnesses instead. Shrinking cannot: it needs the checkers.
    """
    try:
        return check_run(path, request)
    except UntrustedCodeError as refusal:
        stored = None if output.minimize else use_stored_verdict(path, request, str(refusal))
        if stored is None:
            raise
        return (read_recorded_case(path) if stored.assessed is None else None), stored


def _validate_output_options(output: OutputOptions) -> None:
    """Raise UsageError if the output options are invalid."""
    out, patience = output.out, output.patience
    if output.most < 1:
        raise UsageError(f"--most must be at least 1, not {output.most}", way_out="give the number of anomalies to explain")
    if not patience >= 0:
        raise UsageError(f"--patience must be 0 or more, not {patience:g}", way_out="give the time limit for --minimize, in seconds")
    if out is not None and not output.minimize:
        raise UsageError("--out requires --minimize", way_out="add --minimize, or remove --out")
    check_output_file(out, HISTORY)
    check_output_file(output.dot, GRAPH)


def _write_cycle_graphs(results: Results, output: OutputOptions, type_: str) -> None:
    """Write pictures of the explained cycles, if --dot is given."""
    if output.dot is None:
        return
    from splitbrain.harness.report.cycle_picture import format_dot

    text = format_dot(_rank_anomalies(results, type_)[: output.most])
    if not text:
        print(f"\n{output.dot} was not written: none of these anomalies is a cycle of transactions")
        return
    try:
        output.dot.write_text(text)
    except OSError as error:
        raise UsageError(f"{output.dot} cannot be written: {error.strerror}", way_out="give another path") from error
    count = text.count("digraph ")
    print(f"\n{output.dot}: {count} {'cycle' if count == 1 else 'cycles'} written; to render: dot -Tsvg -O {shlex.quote(str(output.dot))}")


def _format_explanation(case: Case, results: Results, max_anomalies: int, type_: str) -> str:
    selected = _rank_anomalies(results, type_)
    if not selected:
        return escape_lines(format_verdict(results, in_full=True))
    parts = format_summary(results, get_output_width(), without=SQL_LABEL)  # each anomaly comes with all its SQL
    prefix = find_run_prefix(results)
    for number, anomaly in enumerate(selected[:max_anomalies], 1):
        with isolate_failure("the explanation of an anomaly", results.path):
            parts += [
                "",
                f"── {number} of {len(selected)} ".ljust(118, "─"),
                "",
                label_nodes(explain_anomaly(anomaly, case.history, prefix), results.names),
            ]
            parts += ["", "Messages:", *messages] if (messages := draw_anomaly_messages(Path(case.path), anomaly)) else []
    if len(selected) > max_anomalies:
        parts += ["", f"{len(selected) - max_anomalies} more: --most {len(selected)} shows them all"]
    if results.not_:
        if results.holds:
            holds = f"Strongest not violated: {', '.join(results.holds)}."
        else:
            holds = "No weaker model is known to hold; --consistency NAME checks one."
        parts += ["", f"Weakest models ruled out: {', '.join(results.not_)}. {holds}"]
    return escape_lines("\n".join(parts))


def _choose_output(path: Path) -> Path:
    """Return the default output file of --minimize: in the run folder, or in the current folder for a history file."""
    if not path.is_dir():
        return Path(f"{path.name.partition('.')[0] or 'history'}.minimal.jsonl")
    if not os.access(path, os.W_OK):
        raise UsageError(f"{path} is read-only, so the minimal history cannot be stored there", way_out="add --out minimal.jsonl")
    return path / "minimal.jsonl"


def _minimize(path: Path, case: Case, results: Results, request: CheckRequest, output: OutputOptions, type_: str) -> int:
    out_path = output.out or _choose_output(path)
    if output.out or not path.is_dir():  # in a run's folder, the default name is ours
        check_history_output(out_path, path)
    original = next(candidate for candidate in results.anomalies if candidate.type == type_)
    shrunk = shrink(case, original, request, lambda line: print(line, file=sys.stderr), output.patience)
    name = request.as_model or infer_model(case.history)
    if name and ".py" not in name:
        shrunk.history.header["model"] = name  # the model may not be inferable from fewer operations
    write_history(shrunk.history, out_path)
    before, after = case.history.operations, shrunk.history.operations
    summary = f"{out_path}: {after} of {before} operations, still {type_}"
    end = "No further operation can be removed" if shrunk.smallest else "It may shrink further with a higher --patience"
    print(summary + f". {end} (checked {format_times(shrunk.asked)}).\n", flush=True)
    shrunk_case = case._replace(history=shrunk.history)
    rechecked = check_case(
        shrunk_case.clients_only() if case.context.is_run else shrunk_case, request
    )  # the small file lacks the run's plan and logs
    rechecked.path = str(out_path)
    print(_format_explanation(shrunk_case, rechecked, output.most, type_))
    _write_cycle_graphs(rechecked, output, type_)
    return results.exit_code
