"""Small runs and histories for the tests of the verdict's text."""

import json

import msgspec

from splitbrain.harness.report.brief import MAX_LINES, count_rows
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.report.summary import WIDTH, build_summary_parts, wrap_paragraph
from splitbrain.harness.store.results import Results
from tests.harness.scripted_runs import RunBuilder, run_cli

RUN = "20260101T000000-quorum_store-58bd2a"
MAX_ROWS = 20  # 16 is the guide, but an example is never cut to meet it
CAVEATS = (
    "also",
    "outage",
    "allowed",
    "expected",
    "faults",
    "not tested",
    "not exercised",
    "unreached",
    "not tried",
    "scope",
    "note",
    "never fired",
)


def keyed(value):
    return {"key": "58bd2a-r1", "value": value}


def write_stale_read(folder, **plan):
    script = RunBuilder("register", **plan).fault("pause", "n3", 4, 9)
    return script.op(5, 0, "write", keyed(1)).op(6, 0, "write", keyed(2)).op(7, 1, "read", keyed(None), keyed(1)).write(folder)


def write_transactions(path, *txns):
    """Write a history in which all these transactions overlap."""
    invocations = [
        {"process": process, "type": "invoke", "f": "txn", "value": [[f, key, None if f == "r" else value] for f, key, value in txn]}
        for process, txn in enumerate(txns)
    ]
    completions = [{"process": process, "type": "ok", "f": "txn", "value": txn} for process, txn in enumerate(txns)]
    path.write_text("".join(json.dumps(op) + "\n" for op in [*invocations, *completions]))
    return path


def get_parts(capsys, *arguments):
    return dict(build_summary_parts(msgspec.json.decode(run_cli(capsys, "check", "--json", *arguments)[1], type=Results)))


def squeeze(text):
    return "".join(text.split())


def assert_brief(results, is_stored=True):
    """Assert the limits, that the details have every part of the summary, and that a valid verdict keeps its caveats."""
    report = make_report(results)
    brief, details = (report.format_run(each) if is_stored else report.format(each) for each in (False, True))
    headline = report.describe_headline()
    assert squeeze(brief).startswith(squeeze(results.label + headline))
    assert len(headline) < 150 and not headline.endswith("…"), headline
    assert count_rows(brief.splitlines()) <= MAX_ROWS, brief
    assert "the system failed the test" not in details
    # For lack of room, the first steps towards what was not reached may stand for the others, and for the general advice.
    has_steps = results.valid is True and bool(results.unreached)
    for label, text in report.list_parts():
        assert squeeze(text) in squeeze(details), label
        if label == "unreached" and has_steps:
            steps = text.split("\n")
            shortened = ["".join(steps[:shown]) + f"(and {len(steps) - shown} more)" for shown in range(1, len(steps))]
            assert any(squeeze(form) in squeeze(brief) for form in (text, *shortened)), label
        elif (results.valid is True and label in CAVEATS) or label in ("cut short", "warning", "left behind", "blocked"):
            assert squeeze(text) in squeeze(brief), label
        has_room = count_rows([*brief.splitlines(), *wrap_paragraph(label, text, WIDTH)]) < MAX_LINES
        if label == "next step" and (has_room or not has_steps):
            assert squeeze(text) in squeeze(brief)
    for reason in results.list_reasons() if results.valid == "unknown" else ():
        assert all(squeeze(each) in squeeze(details) for each in (reason.headline, reason.detail, reason.hint))
    return brief, details
