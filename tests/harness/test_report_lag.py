"""The report shows how late operations were dispatched."""

from splitbrain.harness.history.history import History
from splitbrain.harness.judge.case import Case, run_context
from splitbrain.harness.report.text import markdown
from splitbrain.harness.store.results import cannot_judge


def test_lag_is_in_the_report():
    lag = {"time": 9, "event": "lag", "invocations": 1549, "abandoned": 2, "lag_max_ns": 5441194, "lag_p99_ns": 3499657}
    events = [{"time": 1, "event": "phase", "phase": "healthy"}, lag]
    page = markdown(Case("x", History([]), [], run_context(False, events, [], [], "")), cannot_judge("x", "nothing"))
    assert "Scheduling lag of 1549 operations: 99 % below 3.5 ms, worst 5.4 ms; 2 calls outlived their deadline." in page
