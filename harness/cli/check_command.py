"""`splitbrain check`: checks runs or history files in order and prints the verdicts as text or JSON.

Histories from other tools are checked by the same code as our runs (`judging.py`). This module only ranks the exit codes.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from splitbrain.harness.cli.options import check_question, run_or_file
from splitbrain.harness.cli.stored_verdict import format_results, use_stored_verdict
from splitbrain.harness.errors import UsageError
from splitbrain.harness.judge.case import Question
from splitbrain.harness.judge.several import judge_all
from splitbrain.harness.store.results import Results, cannot_judge
from splitbrain.harness.words import printable_lines

if TYPE_CHECKING:
    from splitbrain.harness.store.plan import Plan

_WORST = [0, 2, 1, 254]  # valid, unknown, invalid, error: from best to worst


def check_command(paths: Sequence[Path], question: Question, as_json: bool, details: bool = False, junit: Path | None = None) -> int:
    """Check all paths and return the worst exit code. Invalid options are reported once, or once per path with --json."""
    check_junit_path(junit)
    usage_error = ""
    try:
        check_question(question)
    except UsageError as error:
        if not as_json:
            raise
        usage_error = str(error)
    codes, judged = [], list[tuple[Results, float]]()
    paths = list(map(run_or_file, paths))
    answers = ((cannot_judge(str(path), usage_error), 0.0) for path in paths) if usage_error else judge_all(paths, question)
    for path, (results, seconds) in zip(paths, answers, strict=True):
        if results.error:
            results = use_stored_verdict(path, question, results.error) or results
        judged.append((results, seconds))
        codes.append(results.exit_code)
        if as_json:
            if results.error:
                sys.stdout.buffer.write(b'{"schema":1,"path":%s,"valid":null,"error":%s}\n' % (_quoted(str(path)), _quoted(results.error)))
            else:
                sys.stdout.buffer.write(format_results(results) + b"\n")
            sys.stdout.buffer.flush()
        elif results.error:
            message = f"{path}: {results.error}" if str(path) not in results.error else results.error
            print(printable_lines(message), file=sys.stderr)
        else:
            from splitbrain.harness.report.text import verdict_text

            print(printable_lines(verdict_text(results, details)))
    if 1 in codes and not as_json:
        from splitbrain.harness.report.summary import labelled

        print(labelled("more", f"{'' if details else '--details shows all figures; '}`splitbrain explain` proves each finding"))
    for_ci(judged, junit, as_json)
    return max(codes, key=_WORST.index, default=254)


def for_ci(judged: Sequence[tuple[Results, float]], junit: Path | None, as_json: bool, plan: Plan | None = None) -> None:
    """Write the JUnit file and the GitHub annotations. With --json only JSON goes to stdout. `plan`, if given, names the test case."""
    from splitbrain.harness.report.failures import isolated

    if junit is not None:
        from splitbrain.harness.report.junit import name_of_run, write_junit

        with isolated("writing the JUnit file", str(junit)):
            write_junit(junit, judged, name_of_run(plan) if plan else "")
    if not as_json and "GITHUB_ACTIONS" in os.environ:
        from splitbrain.harness.report.github import tell_github

        with isolated("reporting to GitHub", ""):
            tell_github([results for results, _ in judged])


def check_junit_path(junit: Path | None) -> None:
    """Raise UsageError if the --junit path cannot be created as a file."""
    if junit is not None and (junit.is_dir() or not junit.absolute().parent.is_dir()):
        why = "it is a folder" if junit.is_dir() else "its folder is missing"
        raise UsageError(f"{junit} cannot be written: {why}", way_out="make the folder, or give another path")


def _quoted(text: str) -> bytes:
    import msgspec

    return msgspec.json.encode(text)
