"""The ledger undoes every change that it can."""

from splitbrain.nemeses.agent.undo.changes import UNDO_FUNCTIONS
from splitbrain.nemeses.agent.undo.ledger import Ledger


def test_an_unexpected_error_does_not_stop_the_undo_of_older_changes(monkeypatch):
    undone = []
    monkeypatch.setitem(UNDO_FUNCTIONS, "works", lambda key, data: undone.append(key))
    monkeypatch.setitem(UNDO_FUNCTIONS, "raises", lambda key, data: int("not a number"))
    ledger = Ledger()
    ledger.record_change("works", "older", None)
    ledger.record_change("raises", "newer", None)
    (failure,) = ledger.undo()
    assert "newer" in failure and "ValueError" in failure
    assert undone == ["older"]
