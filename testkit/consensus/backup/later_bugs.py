"""Published mistakes in Viewstamped Replication, of the second batch. The default faults found them at the first try."""

from __future__ import annotations

from testkit.consensus.backup.bugs import CRASH, OUTAGE
from testkit.consensus.backup.journal import Journal
from testkit.consensus.backup.replica import Replica
from testkit.consensus.core import Message


class JournalWithLateLogView(Journal):
    saved_log_view = 0

    def make_record(self, after: int) -> Message:
        if self.needs_rewrite:
            self.saved_log_view = self.log_view
        return super().make_record(after) | {"log_view": self.saved_log_view}


class LogViewSavedLate(Replica):
    name = "log-view-saved-late"
    says = "A replica acknowledges in a view before it has saved that its log is of that view, which it does with the next checkpoint."
    source = "after TigerBeetle, where that took only one write: https://github.com/tigerbeetle/tigerbeetle/pull/768"
    needs = (OUTAGE, CRASH)

    journal_class = JournalWithLateLogView


class CommitBeforeRepair(Replica):
    name = "commit-before-repair"
    says = "A replica that has missed a view change takes the new commit number at once, and executes its own log up to there."
    source = "found in the review of a change to TigerBeetle: https://github.com/tigerbeetle/tigerbeetle/pull/2221"
    needs = (OUTAGE,)

    def on_prepare(self, peer: str, message: Message) -> None:
        self.journal.execute_to(message["commit"])
        super().on_prepare(peer, message)
