"""Published mistakes in Viewstamped Replication that only measure the schedules. Do not read this file if you work on those."""

from __future__ import annotations

from testkit.consensus.backup.bugs import CRASH, OUTAGE
from testkit.consensus.backup.journal import FILE, Entry, Journal
from testkit.consensus.backup.replica import Replica
from testkit.consensus.core import Message
from testkit.consensus.records import read_records


class JournalWithoutTruncation(Journal):
    def recover(self) -> None:
        slots: dict[int, Entry] = {}
        for record in read_records(self.disk, FILE):
            slots.update(enumerate(record["entries"], record["after"] + 1))
        super().recover()
        while self.op + 1 in slots:
            self.entries.append(slots[self.op + 1])


class TruncatedTailReturns(Replica):
    name = "truncated-tail-returns"
    says = "A new view shortens the log only in memory, so a restart brings back the old tail as part of that view."
    source = "found in the review of Apache Iggy's durable view: https://github.com/apache/iggy/pull/3767"
    needs = (OUTAGE, CRASH)

    journal_class = JournalWithoutTruncation


class JournalWithoutCheckpointedClients(Journal):
    def dump_checkpoint(self) -> Message:
        return super().dump_checkpoint() | {"clients": {}}


class CheckpointLacksClientTable(Replica):
    name = "checkpoint-lacks-client-table"
    says = "A checkpoint has the data without the client table, so a replica that starts from it executes a retry again."
    source = (
        "after openraft, whose manual gained this rule after a report of double writes: https://github.com/databendlabs/openraft/pull/2096"
    )
    needs = (OUTAGE,)

    journal_class = JournalWithoutCheckpointedClients
