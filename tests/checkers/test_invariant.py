"""A user's own invariant: the example in the docstring of invariant.py works."""

import textwrap

import msgspec

from splitbrain.checkers import invariant
from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest
from tests.checkers.history_lines import done, history

BOOKED = [*done(0, "book", 7, "null"), *done(1, "book", 8, "null")]


def test_docstring_example_finds_a_double_booking(tmp_path):
    example = invariant.__doc__.partition("    class OneSeat")[2].partition("\nA file with")[0]
    rules = tmp_path / "rules.py"
    rules.write_text("from splitbrain import Anomaly, Invariant\n\n" + textwrap.dedent("    class OneSeat" + example))
    for lines, valid in ((BOOKED, True), ([*BOOKED, *done(2, "book", 7, "null")], False)):
        path = tmp_path / "history.jsonl"
        path.write_bytes(b"\n".join(msgspec.json.encode(op) for op in history(*lines).ops))
        results = check_path(path, CheckRequest(as_model=f"{rules}:OneSeat"))
        assert results.valid is valid, results
    assert results.counts == {"double-booking": 1} and results.anomalies[0].message == "#0 and #4 both have seat 7"
