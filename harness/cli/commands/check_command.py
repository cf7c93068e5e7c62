"""`splitbrain check`: checks runs or history files in order and prints the verdicts as text or JSON.

Histories from other tools are checked by the same code as our runs (`checking.py`). This module only ranks the exit codes.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.check.many_files import check_paths
from splitbrain.harness.cli.options import resolve_history_path, validate_request
from splitbrain.harness.cli.output_files import JUNIT, check_output_file
from splitbrain.harness.cli.stored_verdict import format_results, use_stored_verdict
from splitbrain.harness.core.errors import UsageError, format_error
from splitbrain.harness.core.util.formatting import escape_line, escape_lines
from splitbrain.harness.core.verdicts.undecided import Undecided, describe_undecided
from splitbrain.harness.store.results import Results, make_error_results

if TYPE_CHECKING:
    from splitbrain.harness.store.plan import Plan

_EXIT_CODE_ORDER = [0, 2, 1, 254]  # valid, unknown, invalid, error: from best to worst


def check_command(paths: Sequence[Path], request: CheckRequest, as_json: bool, details: bool = False, junit: Path | None = None) -> int:
    """Check all paths and return the worst exit code. Invalid options are reported once, or once per path with --json."""
    check_output_file(junit, JUNIT)
    usage_error = ""
    try:
        validate_request(request)
    except UsageError as error:
        if not as_json:
            raise
        usage_error = str(error)
    codes, timed_results, explained = [], list[tuple[Results, float]](), list[str]()
    paths = list(map(resolve_history_path, paths))
    outcomes = (
        ((make_error_results(str(path), usage_error), 0.0) for path in paths)
        if usage_error
        else check_paths(paths, request._replace(notes_route=details))
    )
    for path, (results, seconds) in zip(paths, outcomes, strict=True):
        if results.error:
            results = use_stored_verdict(path, request, results.error) or results
        timed_results.append((results, seconds))
        codes.append(results.exit_code)
        if as_json:
            if results.error:
                sys.stdout.buffer.write(
                    b'{"schema":1,"path":%s,"valid":null,"error":%s}\n'
                    % (_encode_json_string(str(path)), _encode_json_string(results.error))
                )
            else:
                sys.stdout.buffer.write(format_results(results) + b"\n")
            sys.stdout.buffer.flush()
        elif results.error:
            message = f"{path}: {results.error}" if str(path) not in results.error else results.error
            print(escape_lines(format_error(message)), file=sys.stderr)
        else:
            from splitbrain.harness.report.kinds import make_report
            from splitbrain.harness.report.summary import format_labelled

            report = make_report(results)
            print(escape_lines(report.format(details)))
            print(format_labelled("path", escape_line(results.path)))
            explained += [report.explained] if results.valid is False else []
    if explained:
        from splitbrain.harness.report.summary import format_labelled

        shown = ", or ".join(dict.fromkeys(explained))
        print(format_labelled("more", f"`splitbrain explain PATH` shows {shown}{'' if details else '; --details shows the whole verdict'}"))
    undecided = [Undecided(each.error or each.reason, each.path) for each, _ in timed_results if each.valid not in (True, False)]
    if undecided and len(paths) > 1 and not as_json:
        print(describe_undecided(undecided, len(paths), "path"))
    report_to_ci(timed_results, junit, as_json)
    return max(codes, key=_EXIT_CODE_ORDER.index, default=254)


def report_to_ci(timed_results: Sequence[tuple[Results, float]], junit: Path | None, as_json: bool, plan: Plan | None = None) -> None:
    """Write the JUnit file and the GitHub annotations. With --json only JSON goes to stdout. `plan`, if given, names the test case."""
    from splitbrain.harness.report.failures import isolate_failure

    if junit is not None:
        write_junit_file(timed_results, junit, plan)
    if not as_json and "GITHUB_ACTIONS" in os.environ:
        from splitbrain.harness.report.github import report_to_github

        with isolate_failure("reporting to GitHub", ""):
            report_to_github([results for results, _ in timed_results])


def write_junit_file(timed_results: Sequence[tuple[Results, float]], junit: Path, plan: Plan | None) -> None:
    """Write only the JUnit file. A failure costs only a warning."""
    from splitbrain.harness.report.failures import isolate_failure
    from splitbrain.harness.report.junit import make_test_case_name, write_junit

    with isolate_failure("writing the JUnit file", str(junit)):
        write_junit(junit, timed_results, make_test_case_name(plan) if plan else "")


def _encode_json_string(text: str) -> bytes:
    import msgspec

    return msgspec.json.encode(text)
