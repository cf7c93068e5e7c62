"""A failing report, panel or plot is named, and does not affect the verdict, its exit code or the other reports."""

import errno
import json
import sys
from pathlib import Path

import pytest

from splitbrain.harness.check import checking
from splitbrain.harness.check.explaining import runs
from splitbrain.harness.check.jobs.case import CheckRequest, read_case
from splitbrain.harness.report import panel, text, violations
from splitbrain.harness.report.page import plots
from splitbrain.harness.report.panel import Panel
from tests.harness.scripted_runs import build_lossy_set, get_verdict_line, run_cli

LOST = "10 of 20 acknowledged"


def fail(*_):
    raise ValueError("out of ink")


def write_reports(folder):
    """Write the files that a run writes at its end."""
    case = read_case(folder, CheckRequest())
    text.write_report(case, checking.check_case(case, CheckRequest()))
    return folder


@pytest.fixture
def run(tmp_path, monkeypatch):
    for name in ("DISPLAY", "WAYLAND_DISPLAY"):
        monkeypatch.delenv(name, raising=False)
    return build_lossy_set().fault("partition", "n1", 12, 18).write(tmp_path / "run")


@pytest.mark.slow
@pytest.mark.parametrize(
    "names",
    [
        ["a-rather-long-name-of-a-project-with-a-database-" + end for end in "123"],
        ["数据库 1", "{0}%s\\1", "<b>|`"],
        ["", "x", "y"],
        ["z" * 300],
    ],
)
def test_any_name_of_a_node_fits_every_report(tmp_path, capsys, monkeypatch, names):
    monkeypatch.delenv("DISPLAY", raising=False)
    script = build_lossy_set(nodes=len(names)).fault("clock", "n1", 12, 18).primaries((1, ["n1"]), (15, [f"n{len(names)}"]))
    script.cluster = {"labels": dict(zip(script.nodes, names))}
    for second in (1, 15):
        script.event(second, "offset", nodes={node: [second, second + 1.0] for node in script.nodes})
    folder = write_reports(script.write(tmp_path / "run"))
    code, out, err = run_cli(capsys, "show", folder, "--details")
    assert (code, err) == (1, "") and "largest clock offset, ms" in out and "## Clocks" in (folder / "report.md").read_text()
    assert run_cli(capsys, "open", folder)[::2] == (0, "")


def test_long_names_that_differ_at_their_end_keep_their_own_lines():
    assert len({plots._shorten_legend_name(f"{'project-' * 8}db-{number}") for number in range(3)}) == 3


def fail_after_one_panel(run):
    yield Panel("Mine", ["fine so far"])
    fail()


@pytest.mark.slow
@pytest.mark.parametrize(
    "mine",
    [fail, fail_after_one_panel, lambda run: sys.exit(3), lambda run: ["no panel"], lambda run: [Panel("Mine", plot={"a": [("x", None)]})]],
    ids=["raises", "raises late", "exits", "wrong type", "wrong plot"],
)
def test_failing_custom_panel_is_named_and_affects_nothing_else(run, capsys, monkeypatch, mine):
    names, find = panel.list_registered, panel.find
    monkeypatch.setattr(panel, "list_registered", lambda kind: [*names(kind), "mine"])
    monkeypatch.setattr(panel, "find", lambda kind, name: mine if name == "mine" else find(kind, name))
    write_reports(run)
    assert capsys.readouterr().err.count("the panel mine failed") == 1
    assert json.loads((run / "results.json").read_text())["valid"] is False
    assert run_cli(capsys, "open", run)[0] == 0
    shown = [run_cli(capsys, name, run, "--details") for name in ("show", "check")]
    assert [code for code, _, _ in shown] == [1, 1]
    for said in [*(out for _, out, _ in shown), (run / "report.md").read_text(), (run / "report.html").read_text()]:
        assert LOST in said and "the panel mine failed" in said and "23 ops" in said


@pytest.mark.slow
@pytest.mark.parametrize(("broken", "named"), [("_plot_latency", "the plot of latency failed"), ("Calls", "drawing report.html failed")])
def test_a_plot_that_fails_leaves_a_page_with_the_verdict(run, capsys, monkeypatch, broken, named):
    with monkeypatch.context() as patch:
        patch.setattr(plots, broken, fail)
        code, _, err = run_cli(capsys, "open", run)
    page = (run / "report.html").read_text()
    assert code == 0 and named in err and named in page and LOST in page
    assert ("Operations by process" in page) == (broken == "_plot_latency")
    assert run_cli(capsys, "open", run)[0] == 0 and named not in (run / "report.html").read_text()


def test_a_line_of_the_summary_that_fails_leaves_the_verdict(run, capsys, monkeypatch):
    monkeypatch.setattr(violations, "describe_lost_data", fail)
    code, out, _ = run_cli(capsys, "check", run)
    assert code == 1 and out.startswith("INVALID") and "lost-write" in out and "out of ink" in get_verdict_line(out, "warning")


def test_a_search_for_causes_that_fails_leaves_the_verdict(run, capsys, monkeypatch):
    monkeypatch.setattr(runs, "annotate_causes", fail)
    code, out, _ = run_cli(capsys, "check", run)
    assert code == 1 and LOST in out and "the search for causes failed: ValueError: out of ink" in get_verdict_line(out, "warning")


def fill_disk(monkeypatch, *names):
    """Make writes to files with these names, and to their temporary files, fail as on a full disk."""
    real = Path.open

    def opened(path, mode="r", *more, **named):
        if "r" not in mode and any(name in path.name for name in names):
            raise OSError(errno.ENOSPC, "No space left on device")
        return real(path, mode, *more, **named)

    monkeypatch.setattr(Path, "open", opened)


@pytest.mark.slow
@pytest.mark.parametrize("full", ["results.json", "report.md", "clocks.svg"])
def test_a_file_that_cannot_be_written_leaves_the_others(run, capsys, monkeypatch, full):
    fill_disk(monkeypatch, full)
    write_reports(run)
    assert f"{full} failed: No space left on device" in capsys.readouterr().err
    assert {"results.json", "report.md", "clocks.svg"} - {path.name for path in run.iterdir()} == {full}


@pytest.mark.costly
def test_on_a_full_disk_every_command_still_gives_the_verdict(run, capsys, monkeypatch):
    fill_disk(monkeypatch, "results.json", "report.html", "junit.xml")
    for arguments in (["show", run], ["check", run, "--junit", run.parent / "junit.xml"]):
        code, out, err = run_cli(capsys, *arguments)
        assert code == 1 and LOST in out and "No space left on device" in err
    _, out, err = run_cli(capsys, "open", run)
    assert LOST in out and "report.html cannot be written: No space left on device" in err
