"""report.html is self-contained, executes nothing from the run's data, and has a drawing of each anomaly."""

import json
import re

import pytest

from splitbrain.__main__ import guarded
from splitbrain.harness.check.case import CheckRequest, read_case
from splitbrain.harness.check.checking import check_case, check_path
from splitbrain.harness.cli.commands.open_command import ensure_report_page
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from splitbrain.harness.report.page.faults import build_fault_table
from splitbrain.harness.report.page.finding import build_findings
from splitbrain.harness.report.page.write import PAGE_FILE
from splitbrain.harness.report.text import format_markdown_report
from splitbrain.harness.store.results import combine_verdicts
from testkit.harness.stored_runs import HOSTILE_TEXT, write_stored_run


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """A run with a stale read, whose keys contain markup, terminal escape sequences and links."""
    return write_stored_run(tmp_path_factory.mktemp("store") / "20260101T000000-x-abcdef", 400)


def test_page_is_self_contained_and_escapes_data(folder):
    text = ensure_report_page(folder).read_text()
    assert re.search(r'<h1><span class="invalid">INVALID</span>', text) and "a read returned a value that had been overwritten" in text
    ours = re.sub(r"<script[^>]*>.*?</script>", "", text, flags=re.S)
    assert not re.search(r'(src|href)="?(https?:)?//', ours) and "@import" not in ours and "<script src" not in text
    assert "<script>document" not in text and "<img src=x" not in text and "\x1b" not in text
    assert "&lt;script&gt;document" in text
    assert "What happened" in text and "Latency of ok operations" in text and "partition between n1 and n2, n3" in text
    before = (folder / PAGE_FILE).stat().st_mtime_ns
    assert ensure_report_page(folder).stat().st_mtime_ns == before


def test_markdown_report_escapes_data(folder):
    from markdown_it import MarkdownIt  # rich needs it

    case = read_case(folder, CheckRequest())
    case.context.events.append({"time": 1, "event": "unexpected-exit", "says": f"{HOSTILE_TEXT}\n```\n{HOSTILE_TEXT}"})
    for op in case.history.ops:
        op.error = f"{HOSTILE_TEXT}|\\|{HOSTILE_TEXT}" if op.f == "partition" else op.error
    text = format_markdown_report(case, check_case(case, CheckRequest()))
    shown = MarkdownIt("commonmark", {"html": True}).enable("table").render(text)
    assert "HACKED" in text and "became leader" in text and "<table>" in shown
    assert re.findall(r"<(?:script|img|a|em)\b[^>]*>", shown) == [] and "\x1b" not in text


def test_terminal_output_has_no_escape_sequences_from_data(folder, capsys):
    for arguments in (
        ["check", str(folder)],
        ["check", str(folder), "--details"],
        ["explain", str(folder)],
        ["show", str(folder), "--details"],
    ):
        assert guarded(arguments) == 1
        out = capsys.readouterr().out
        assert "\x1b" not in out and HOSTILE_TEXT[:30] in " ".join(out.split()), arguments


def test_operations_are_drawn_as_bars_and_transactions_as_a_cycle(folder, tmp_path):
    case = read_case(folder, CheckRequest())
    found = build_findings(case.history, check_case(case, CheckRequest()))
    assert found[0].begin < found[0].end and not found[0].cycles
    assert [bar["y"] for bar in found[0].bars] == [0, 26, 52, 78, 104] and found[0].bars[4]["x"] > found[0].bars[0]["x"]
    (fault,) = [bar for bar in found[0].bars if bar["outcome"] == "fault"]
    assert fault["label"].startswith("partition between n1 and n2, n3")
    txns = [(0, [["r", "x", []], ["append", "y", 1]]), (1, [["r", "y", []], ["append", "x", 1]]), (2, [["r", "x", [1]], ["r", "y", [1]]])]
    lines = [{"process": p, "type": type_, "f": "txn", "value": value} for type_ in ("invoke", "ok") for p, value in txns]
    lines = [*lines[:2], *lines[3:5], lines[2], lines[5]]
    (tmp_path / "skew.jsonl").write_text("".join(json.dumps({"index": i, "time": i, **line}) + "\n" for i, line in enumerate(lines)))
    results = check_path(tmp_path / "skew.jsonl", CheckRequest())
    (skew,) = build_findings(read_case(tmp_path / "skew.jsonl", CheckRequest()).history, results)
    (cycle,) = skew.cycles
    assert len(cycle["nodes"]) == 2 and [edge["kind"] for edge in cycle["edges"]] == ["rw", "rw"] and skew.means


def test_a_run_without_operations_has_a_page_too():
    from splitbrain.harness.report.page.plots import build_plots
    from splitbrain.harness.report.panel import RunData

    assert len(build_plots(History([]), RunData(combine_verdicts("x", {}, "", [])), []).children) == 2


def test_fault_table_shows_request_result_proof_and_effect(folder):
    (cut,) = build_fault_table(read_case(folder, CheckRequest()).history)
    assert cut == ("partition", "partition between n1 and n2, n3 (5.0 to 21.0 s)", "seen in place", "nothing", True)
    done = {
        "nodes": ["n2"],
        "target": "one",
        "params": {"signal": 9, "also": []},
        "evidence": {"mechanism": "SIGKILL", "nodes": {"n2": {}}},
    }
    pairs = [{"src": "n1", "dst": "n2", "dropped": 3}, {"src": "n2", "dst": "n1"}]
    ops = [("kill", "invoke", {}), ("kill", "ok", done), ("heal", "invoke", {"of": 0}), ("heal", "ok", {"evidence": {"exercised": True}})]
    ops += [
        ("delay", "invoke", {}),
        ("delay", "fail", {"target": ["n1", "n3"]}),
        ("delay", "invoke", {}),
        ("delay", "ok", {"pairs": [["n1", "n2"]]}),
    ]
    ops += [("heal", "invoke", {"of": 6}), ("heal", "ok", {"evidence": {"exercised": True, "pairs": pairs}})]
    history = History(
        [Op(at, at * 10**9, "nemesis:0", type_, f, value, "no tc" if type_ == "fail" else None) for at, (f, type_, value) in enumerate(ops)]
    )
    kill, refused, delay = build_fault_table(history)
    assert kill == (
        "kill one (signal 9)",
        "kill of n2 (0.0 to 3.0 s)",
        "SIGKILL, seen in place on 1 node",
        "the system's traffic or its processes",
        False,
    )
    assert refused == ("delay n1, n3", "not done", "no tc", "", True) and delay.met == "3 drops"


def test_adjacent_bars_are_merged():
    import numpy as np

    from splitbrain.harness.report.page.plots import Bars

    bars = Bars(*map(np.array, ([1, 0, 0, 0, 1], [0.0, 5.0, 0.0, 1.1, 2.0], [9.0, 6.0, 1.0, 2.0, 3.0])))  # row, begin, end
    assert [each.tolist() for each in bars.merge_adjacent(0.5)] == [[0, 0, 1], [0.0, 5.0, 0.0], [2.0, 6.0, 9.0]]
