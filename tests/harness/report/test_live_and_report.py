"""The live view and the text of verdicts. They decide nothing, but must show everything that was decided."""

import io
import json

import pytest
from rich.console import Console

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.case import Case, build_run_context
from splitbrain.harness.core.events.cluster import Nodes
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.exits import ExitByOthers, UnexpectedExit
from splitbrain.harness.core.events.run import PhaseBegan
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History
from splitbrain.harness.history.read import read_history
from splitbrain.harness.report.text import format_markdown_report, format_run_verdict, format_verdict
from splitbrain.harness.run.progress.live import LiveView
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results

S = 1_000_000_000


def read_case_of(folder):
    """Return the case of a run folder that has only a history and events."""
    events = read_events(folder / "events.jsonl").for_users()
    return Case(str(folder), read_history(folder / "history.jsonl"), [], build_run_context(False, Events.of(events), [], [], ""))


def render_text(view):
    console = Console(file=io.StringIO(), width=140, force_terminal=False)
    console.print(view.render())
    return console.file.getvalue()


def test_the_live_view_names_the_nodes_that_answer_and_those_that_are_silent():
    view = LiveView(Plan(target="etcd", cluster="docker", workload="register", seed=5), text_only=False)
    view.on_event(Nodes(["n1", "n2", "n3"], labels={"n3": "shop_db_3"}))
    for index, (second, node, type_) in enumerate(
        [(1, "n1", "ok"), (1, "n2", "ok"), (2, "n3", "fail"), (4, "n2", "info"), (5, "n1", "ok")]
    ):
        view.on_op(Op(2 * index, second * S, index, "invoke", "read", None, node=node))
        view.on_op(Op(2 * index + 1, second * S, index, type_, "read", 3, node=node))
    assert "available: n1   unavailable: n2 (4 s), shop_db_3 (3 s)" in render_text(view)


def test_service_output_cannot_inject_terminal_escapes(capsys):
    evil = "last output: \x1b[31m\x1b]0;title\x07"
    view = LiveView(Plan(target="my[/db]\x1b[31m.py"), text_only=True)
    view.on_op(Op(60, S, 1, "invoke", "[/f]\x1b[31m", 4))
    view.on_op(Op(61, S, 1, "ok", "[/f]\x1b[31m", 4))
    view.on_event(ExitByOthers("n1", says=evil, time=1))
    view.on_event(UnexpectedExit("n1", says=evil, time=1))
    view.on_op(Op(62, 2 * S, "nemesis:1", "invoke", "clock", {}))
    view.on_op(Op(63, 2 * S, "nemesis:1", "fail", "clock", {}, evil))
    assert "\x1b" not in capsys.readouterr().out and "\x1b" not in render_text(view) and "\\x1b[31m" in render_text(view)


def test_the_live_view_counts_what_was_recorded_and_shows_what_is_broken_now():
    view = LiveView(Plan(target="etcd", cluster="docker", workload="register", seed=5), text_only=False)
    assert "no operation has completed yet" in render_text(view) and "etcd on docker, register, seed 5" in render_text(view)
    view.on_event(PhaseBegan("fault", time=S))
    for i in range(10):
        view.on_op(Op(4 * i, S + i * S // 10, 0, "invoke", "read", None))
        view.on_op(Op(4 * i + 1, S + i * S // 10 + 7_000_000, 0, "ok", "read", 3))
    view.on_op(Op(50, 2 * S, 1, "invoke", "write", 4))
    view.on_op(Op(51, 2 * S, 1, "info", "write", 4, "timeout"))
    view.on_op(Op(60, 2 * S, "nemesis:0", "invoke", "pause", {"line": 0}))
    view.on_op(Op(61, 2 * S, "nemesis:0", "ok", "pause", {"nodes": ["n2"]}))
    view.on_op(Op(62, 2 * S, "nemesis:1", "invoke", "clock", {}))
    view.on_op(Op(63, 2 * S, "nemesis:1", "fail", "clock", {}, "no such clock"))
    text = render_text(view)
    assert "fault" in text and "median 7.0 ms" in text
    (bar,) = [line for line in text.splitlines() if "━" in line]
    assert "ops/s" not in bar  # it has a line of its own
    assert next(line.split() for line in text.splitlines() if " read " in line)[1:5] == ["read", "10", "0", "0"]
    assert next(line.split() for line in text.splitlines() if " write " in line)[1:5] == ["write", "0", "0", "1"]
    assert "● pause of n2" in text and "pause ×1" in text and "clock was not injected: no such clock" in text
    view.on_op(Op(64, 3 * S, "nemesis:0", "invoke", "heal", {"of": 60}))
    view.on_op(Op(65, 3 * S, "nemesis:0", "ok", "heal", {"of": 60}))
    assert "● pause" not in render_text(view) and "no fault is active" in render_text(view)


def test_without_terminal_each_phase_prints_one_line(capsys):
    view = LiveView(Plan(target="etcd"), text_only=True)
    view.on_event(PhaseBegan("heal", time=3 * S))
    view.say("something")
    LiveView(Plan(target="etcd"), text_only=True, silent=True).on_event(PhaseBegan("heal", time=3 * S))
    assert capsys.readouterr().out == "    3.0 s  healing the faults\nsomething\n"


def make_results(**fields):
    lost = Anomaly("lost-write", "element 7 was acknowledged (#3) and n2's final read (#9) misses it.", [3, 9], faults=["kill of n2"])
    stats = {"facts": {"ops": 4, "by_f": {"add": {"ok": 3, "fail": 0, "info": 1}}}}
    faults = {
        "kill": {"possible": True, "asked": 2, "in_place": 1, "exercised": 1, "mechanism": "SIGKILL", "why": "n1 was down"},
        "clock": {"possible": False, "asked": 0, "in_place": 0, "exercised": 0, "why": "ptrace is forbidden"},
    }
    coverage = {"cluster": "local: behind relays", "faults": faults}
    base = {
        "schema": 1,
        "path": "store/x",
        "valid": False,
        "anomalies": [lost] * 5,
        "counts": {"lost-write": 5},
        "expected": "linearizable",
    }
    return Results(**{**base, "checkers": {"stats": stats}, "coverage": coverage, "seed": 3, **fields})


def test_invalid_verdict_shows_explanation_and_coverage():
    text = format_verdict(make_results(not_=["linearizable"]), in_full=True)
    assert text.splitlines()[0] == "INVALID  5 lost writes: an acknowledged write is missing (lost-write)"
    assert text.count("\n    element 7 was acknowledged (#3) and n2's final read (#9) misses it.") == 3
    for words in (
        "ops: #3, #9",
        "active faults: kill of n2",
        "2 more not shown; totals: lost-write ×5",
        "ruled out: linearizable",
        "cluster local: behind relays",
        "kill (by SIGKILL): 2 attempted, 1 verified, 1 exercised (1 not verified: n1 was down)",
        "clock: cannot be injected here: ptrace is forbidden",
        "4 ops: add 3 ok, 0 fail, 1 info",
    ):
        assert words in text, words


@pytest.mark.parametrize(("valid", "head"), [(True, "VALID    no violation of linearizability was found"), ("unknown", "UNKNOWN  why")])
def test_headline_of_valid_and_unknown_verdicts(valid, head):
    text = format_verdict(make_results(valid=valid, anomalies=[], counts={}, reason="why"))
    assert text.splitlines()[0].startswith(head)


def test_damaged_files_are_listed_with_escaped_names():
    names = [f"/data/{number:02}.log" for number in range(20)] + ["/data/odd\n# name"]
    shown = make_results(coverage={"damaged": {"n2": names}})
    text = " ".join(format_verdict(shown).split())
    assert " left behind damaged files stay damaged: n2: /data/00.log, " in text and " and 9 more" in text
    page = format_markdown_report(Case("x", History([]), [], CheckContext()), shown)
    assert all(f"n2  {name}\n" in page for name in names[:20]) and "n2  /data/odd\\n# name\n" in page


def test_the_page_has_phases_faults_anomalies_and_events(tmp_path):
    ops = [
        Op(0, S, "nemesis:0", "invoke", "kill", {"line": 0, "target": "one"}),
        Op(1, 2 * S, "nemesis:0", "ok", "kill", {"line": 0, "nodes": ["n2"]}),
        Op(2, 4 * S, "nemesis:0", "invoke", "heal", {"of": 0}),
        Op(3, 5 * S, "nemesis:0", "ok", "heal", {"of": 0, "evidence": {"exercised": True}}),
        Op(4, 6 * S, "nemesis:0", "invoke", "bit_flip", {"line": 0}),
        Op(5, 6 * S, "nemesis:0", "fail", "bit_flip", {"line": 0, "nodes": ["n2"]}, error="not /a|b/*\nat all"),
    ]
    lines = [{name: getattr(op, name) for name in op.__struct_fields__} for op in ops]
    (tmp_path / "history.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))
    events = [{"time": S * i, "event": "phase", "phase": name} for i, name in enumerate(("healthy", "fault", "end"))]
    events.insert(1, {"time": S, "event": "primary-changed", "primaries": ["n1"]})
    (tmp_path / "events.jsonl").write_text("".join(json.dumps(event) + "\n" for event in events))
    (tmp_path / "schedule.toml").write_text("")
    page = format_markdown_report(read_case_of(tmp_path), make_results())
    assert "| fault | 1.0 s | 2.0 s |" in page
    assert "| 0 | kill of n2 | 1.0 s | 5.0 s | True | True |  |" in page
    assert "| `not /a\\|b/*\\nat all` |" in page
    assert page.count("  lost-write") >= 5 and "primary-changed  primaries=['n1']" in page
    assert f"splitbrain run {tmp_path}\n" in format_run_verdict(tmp_path, make_results())


@pytest.mark.parametrize(("expected", "said"), [("linearizable", True), ("causal", False)])
def test_live_view_reports_stale_read_only_if_model_forbids_it(expected, said, capsys):
    view = LiveView(Plan(target="etcd"), text_only=True, expected=expected)
    for time, process, type_, f, value in (
        (1, 0, "invoke", "write", 1), (2, 0, "ok", "write", 1), (3, 0, "invoke", "write", 2), (4, 0, "ok", "write", 2),
        (5, 1, "invoke", "read", None), (6, 1, "ok", "read", 1),
    ):  # fmt: skip
        view.on_op(Op(time, time * S, process, type_, f, {"key": "x", "value": value}, None, "n1"))
    assert ("anomaly at" in capsys.readouterr().out) is said
