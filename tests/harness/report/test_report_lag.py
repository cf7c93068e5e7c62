"""The report shows how late operations were dispatched."""

from splitbrain.harness.check.jobs.case import Case, build_run_context
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.history.history import History
from splitbrain.harness.report.text import format_markdown_report
from splitbrain.harness.store.results import make_error_results


def test_lag_is_in_the_report():
    lag = {"time": 9, "event": "lag", "invocations": 1549, "abandoned": 2, "lag_max_ns": 5441194, "lag_p99_ns": 3499657}
    events = [{"time": 1, "event": "phase", "phase": "healthy"}, lag]
    page = format_markdown_report(
        Case("x", History([]), [], build_run_context(False, Events.of(events), [], [], "")), make_error_results("x", "nothing")
    )
    assert "Scheduling lag of 1549 operations: 99 % below 3.5 ms, worst 5.4 ms; 2 calls exceeded their timeout." in page
