"""report.html shows what each fault cost, as a table and on the timeline, and draws no dead primary."""

import pytest

from splitbrain.harness.check.checking import read_and_check
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.core.verdicts.fault_costs import FaultCost, Outage
from splitbrain.harness.report.page.plots import build_plots
from splitbrain.harness.report.page.write import render_page
from splitbrain.harness.report.panel import RunData
from tests.harness.scripted_runs import build_lossy_set


@pytest.fixture
def checked(tmp_path):
    script = build_lossy_set().fault("kill", "n1", 12, 30).primaries((1, ["n1"]), (23, ["n2"]))
    script.cluster = {"labels": {"n1": "<b>db</b>"}}
    case, results = read_and_check(script.write(tmp_path / "run"), CheckRequest())
    results.availability = [FaultCost("n1 killed", [18], 12, 30, writes=Outage(12, 23.5, 11.5, 0.1), rejoined_s=4)]
    return case, results


def test_table_comes_before_the_finding_and_keeps_names_as_text(checked):
    page = render_page(*checked)
    table = page[page.index('id="costs"') : page.index('id="lead"')]
    assert "<td>&lt;b&gt;db&lt;/b&gt; killed" in table and "11.5 s" in table
    assert "reported itself as primary from 1.0 s to 12.0 s" in page


@pytest.mark.slow
@pytest.mark.parametrize(("plot", "left", "first_right"), [("outages", [12, 30], 23.5), ("primaries", [1, 23], 12.001)])
def test_bars_of_the_timeline(checked, plot, left, first_right):
    case, results = checked
    plots = build_plots(case.timeline, RunData(results, case.context.events, None), [])
    bars = plots.select_one({"name": plot}).renderers[0].data_source.data
    assert (bars["left"], bars["right"][0]) == (left, first_right)
