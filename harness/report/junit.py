"""Writes verdicts as JUnit XML, for the --junit option of `run`, `check` and `search --crash-points`.

The output follows junit-10.xsd, the schema of Jenkins's xUnit plugin, which other servers accept too. Each path is one test case, or each
route of a recording, and an unknown verdict is an error rather than a failure. Servers identify a test by its name, so a run's name
contains no time or run id.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path
from xml.etree import ElementTree

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.secrets.masking import mask_distinctive
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.core.util.private_folders import create_private_file
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.report.outline import ReportedCase
from splitbrain.harness.report.summary import format_labelled
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results

_FORBIDDEN = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")  # XML has no way to write these characters


def write_junit(path: Path, timed_results: Sequence[tuple[Results, float]], name: str = "") -> None:
    """Write a test case for each (results, seconds) pair. `name`, if given, replaces the path as the name of a single result."""
    suite = ElementTree.Element("testsuite", {"name": "splitbrain"})
    for results, seconds in timed_results:
        cases = [] if results.error else make_report(results).list_cases()
        for each in cases or [_describe_whole(results, name or results.path)]:
            attributes = {"classname": "splitbrain", "name": _sanitize(each.name), "time": f"{seconds / max(1, len(cases)):.3f}"}
            _add_child(ElementTree.SubElement(suite, "testcase", attributes), each.outcome, each.text, each.message, each.type)
    counts = {
        "tests": str(len(suite)),
        "failures": str(len(suite.findall("*/failure"))),
        "errors": str(len(suite.findall("*/error"))),
        "time": f"{sum(seconds for _, seconds in timed_results):.3f}",
    }
    suite.attrib |= {"skipped": str(len(suite.findall("*/skipped"))), **counts}
    root = ElementTree.Element("testsuites", counts)
    root.append(suite)
    try:
        create_private_file(path)  # it quotes the nodes' logs
        path.write_bytes(ElementTree.tostring(root, encoding="utf-8", xml_declaration=True) + b"\n")
    except OSError as error:
        raise UsageError(
            f"{path} cannot be written: {error.strerror}", way_out="give --junit a path in an existing, writable folder"
        ) from error


def make_test_case_name(plan: Plan) -> str:
    """Return a test name that stays the same when a run is repeated: its target or project, workload and faults."""
    file, colon, cls = plan.target.partition(":")
    faults = ", ".join([*plan.nemesis_words, *([f"schedule {Path(plan.schedule).name}"] if plan.schedule else [])])
    parts = (
        Path(file).name + colon + cls or plan.compose_options["--compose"] or plan.namespace,
        plan.workload,
        f"({faults})" if faults else "",
    )
    return " ".join(part for part in parts if part)


def _describe_whole(results: Results, name: str) -> ReportedCase:
    if results.error:
        return ReportedCase(name, "error", results.error, results.error.splitlines()[0], "error")
    report = make_report(results)
    text = "\n".join([*report.format_summary(), format_labelled("path", escape_line(results.path))])
    if results.valid is True:
        return ReportedCase(name, "system-out", text)
    outcome = "failure" if results.valid is False else "error"
    message = report.describe_in_a_line()
    return ReportedCase(name, outcome, text, message, ", ".join(results.broken) or str(results.valid))


def _add_child(case: ElementTree.Element, kind: str, text: str, message: str = "", type_: str = "") -> None:
    attributes = {"message": _sanitize(message), "type": type_} if type_ else {}
    ElementTree.SubElement(case, kind, attributes).text = _sanitize(text)


def _sanitize(text: str) -> str:
    return _FORBIDDEN.sub(lambda match: ascii(match[0])[1:-1], mask_distinctive(text))
