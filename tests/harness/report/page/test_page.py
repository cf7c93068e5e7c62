"""report.html is self-contained, executes nothing from the run's data, and has a drawing of each anomaly."""

import re

import pytest

from splitbrain.__main__ import guarded
from splitbrain.harness.check.checking import check_case
from splitbrain.harness.check.jobs.case import CheckRequest, read_case
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.cli.commands.open_command import ensure_report_page
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History
from splitbrain.harness.report.page.faults import build_fault_table
from splitbrain.harness.report.page.groups import group_anomalies
from splitbrain.harness.report.page.plots import build_plots
from splitbrain.harness.report.page.write import PAGE_FILE, load_template
from splitbrain.harness.report.panel import RunData
from splitbrain.harness.report.text import format_markdown_report
from splitbrain.harness.store.results import combine_verdicts
from splitbrain.harness.store.trust import record_page
from testkit.harness.stored_runs import HOSTILE_TEXT, write_stored_run
from tests.harness.scripted_runs import build_lossy_set


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """A run with a stale read, whose keys contain markup, terminal escape sequences and links."""
    return write_stored_run(tmp_path_factory.mktemp("store") / "20260101T000000-x-abcdef", 400)


def test_page_is_self_contained_and_escapes_data(folder):
    text = ensure_report_page(folder).read_text()
    assert (
        re.search(r'<h1><span class="invalid">INVALID</span>', text) and "a read returned a value that had already been overwritten" in text
    )
    ours = re.sub(r"<script[^>]*>.*?</script>", "", text, flags=re.S)
    assert not re.search(r'(src|href)="?(https?:)?//', ours) and "@import" not in ours and "<script src" not in text
    assert "<script>document" not in text and "<img src=x" not in text and "\x1b" not in text
    assert "&lt;script&gt;document" in text
    assert "Phases, faults and findings" in text and "Latency of ok operations" in text and "partition between n1 and {n2, n3}" in text
    before = (folder / PAGE_FILE).stat().st_mtime_ns
    assert ensure_report_page(folder).stat().st_mtime_ns == before


def test_markdown_report_escapes_data(folder):
    from markdown_it import MarkdownIt  # rich needs it

    case = read_case(folder, CheckRequest())
    case.context.events.append({"time": 1, "event": "unexpected-exit", "node": "n1", "says": f"{HOSTILE_TEXT}\n```\n{HOSTILE_TEXT}"})
    for op in case.history.ops:
        op.error = f"{HOSTILE_TEXT}|\\|{HOSTILE_TEXT}" if op.f == "partition" else op.error
    text = format_markdown_report(case, check_case(case, CheckRequest()))
    shown = MarkdownIt("commonmark", {"html": True}).enable("table").render(text)
    assert "HACKED" in text and "became leader" in text and "<table>" in shown
    assert re.findall(r"<(?:script|img|a|em)\b[^>]*>", shown) == [] and "\x1b" not in text


@pytest.mark.costly
def test_terminal_output_has_no_escape_sequences_from_data(folder, capsys):
    for arguments in (
        ["check", str(folder)],
        ["check", str(folder), "--details"],
        ["explain", str(folder)],
        ["show", str(folder), "--details"],
    ):
        assert guarded(arguments) == 1
        out = capsys.readouterr().out
        is_brief = arguments == ["check", str(folder)]  # it may leave out the keys and the logs
        assert "\x1b" not in out and (is_brief or HOSTILE_TEXT[:30] in " ".join(out.split())), arguments


def read_body(folder):
    """Return the visible part of a run's page."""
    return ensure_report_page(folder).read_text().partition("<body>")[2].partition("</main>")[0]


@pytest.mark.costly
def test_page_leads_with_the_headline_and_its_picture(tmp_path):
    body = read_body(build_lossy_set().fault("partition", "n1", 12, 18).write(tmp_path / "run"))
    headline = "10 of 20 acknowledged writes were lost when n1 was partitioned"
    order = [headline, 'id="lead"', "sb-picture", "When and why", "What to do next", 'id="findings"', 'id="timeline"']
    places = [body.index(text) for text in order]
    assert places == sorted(places)
    assert re.search(r'id="lead">\s*<h2>lost-write', body) and '<span class="count invalid">10</span> <h3>lost-write</h3>' in body
    assert f"splitbrain run {tmp_path / 'run'}" in body


@pytest.mark.slow
def test_example_is_visible_only_in_the_card_of_the_first_finding(folder):
    before, _, after = read_body(folder).partition("<dt>example</dt>")
    assert before.rindex('<details class="proof">') > before.index('id="lead"') and "</details>" not in before.partition('id="lead"')[2]
    assert "why this is wrong" in after.partition("</details>")[0] and "<dt>example</dt>" not in after


def test_count_of_findings_says_if_it_counts_keys(folder):
    assert re.search(r'<span class="count invalid">\d+ keys?</span>', read_body(folder))


@pytest.mark.costly
def test_cause_is_beside_a_narrow_picture_and_below_a_wide_one(folder, tmp_path):
    assert '<div class="cards beside">' in read_body(folder)
    assert '<div class="cards">' in read_body(build_lossy_set().fault("partition", "n1", 12, 18).write(tmp_path / "run"))


@pytest.mark.costly
def test_page_without_a_violation_leads_with_what_was_and_was_not_tested(tmp_path):
    body = read_body(build_lossy_set(kept=20).fault("partition", "n1", 12, 18).write(tmp_path / "run"))
    tested, not_tested = body.partition("What was tested")[2].partition('id="timeline"')[0].split("What was not tested")
    assert "partition ×1" in tested and "23 ok, 0 failed, 0 indeterminate" in tested and not_tested.count("<dt>") >= 1
    assert 'id="lead"' not in body and 'id="findings"' not in body


@pytest.mark.costly
def test_page_in_the_layout_of_an_earlier_release_is_written_again(tmp_path):
    folder = build_lossy_set().write(tmp_path / "run")
    ensure_report_page(folder).write_bytes(b"<h1>earlier</h1>")
    record_page(b"<h1>earlier</h1>", lasting=False)
    assert 'id="lead"' in read_body(folder)


def test_groups_have_the_true_count_and_start_with_the_lead():
    anomalies = [Anomaly("G2-item", "allowed"), *(Anomaly("G1c", str(number)) for number in range(5)), Anomaly("G0", "")]
    verdict = Verdict(False, anomalies=anomalies, counts={"G2-item": 7, "G0": 1, "G1c": 900, "G1a": 2}, broken=["G0", "G1c", "G1a"])
    groups = group_anomalies(combine_verdicts("x", {"list-append": verdict}, "snapshot-isolation", []), anomalies[4])
    expected = [("G1c", 900, False, 3), ("G0", 1, False, 1), ("G1a", 2, False, 0), ("G2-item", 7, True, 1)]
    assert [(group.name, group.total, group.allowed, len(group.examples)) for group in groups] == expected
    assert groups[0].examples[0] is anomalies[4]


@pytest.mark.parametrize(("total", "name", "kinds"), [(2, "stale-read", {}), (30, "nonlinearizable", {"stale-read": 2})])
def test_group_is_named_after_a_kind_only_if_all_its_anomalies_are_known_to_have_it(total, name, kinds):
    anomalies = [Anomaly("nonlinearizable", "", kind="stale-read", key=key) for key in "xy"]
    results = combine_verdicts("x", {"linearizable": Verdict(False, anomalies=anomalies, counts={"nonlinearizable": total})}, "", [])
    (group,) = group_anomalies(results, anomalies[0])
    assert (group.name, group.total, group.kinds) == (name, total, kinds)


def test_a_run_without_operations_has_a_page_too():
    assert [plot.name for plot in build_plots(Timeline(History([])), RunData(combine_verdicts("x", {}, "", [])), []).children] == [
        "operations"
    ]


def test_fault_table_shows_request_result_proof_and_effect(folder):
    (cut,) = build_fault_table(read_case(folder, CheckRequest()).timeline)
    assert cut == ("partition", "partition between n1 and {n2, n3} (5.0 to 21.0 s)", "verified", "nothing", True)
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
    kill, refused, delay = build_fault_table(Timeline(history))
    assert kill == (
        "kill one (signal 9)",
        "kill of n2 (0.0 to 3.0 s)",
        "SIGKILL, verified on 1 node",
        "traffic or processes",
        False,
    )
    assert refused == ("delay n1, n3", "not injected", "no tc", "", True) and delay.met == "3 dropped packets"


def test_adjacent_bars_are_merged():
    import numpy as np

    from splitbrain.harness.report.page.plots import Bars

    bars = Bars(*map(np.array, ([1, 0, 0, 0, 1], [0.0, 5.0, 0.0, 1.1, 2.0], [9.0, 6.0, 1.0, 2.0, 3.0])))  # row, begin, end
    assert [each.tolist() for each in bars.merge_adjacent(0.5)] == [[0, 0, 1], [0.0, 5.0, 0.0], [2.0, 6.0, 9.0]]


def test_no_text_reaches_a_page_with_its_control_characters(tmp_path):
    template = load_template("page.html.jinja", tmp_path).environment.from_string("{{ text }} {{ picture | safe }}")
    assert template.render(text="<\x1b\n\t", picture="<b>\x07</b>") == "&lt;\\x1b\n\t <b>\\x07</b>"
