"""Simulates runs with one fault, in which the true fate of every acknowledged write is known. It uses nothing of the checkers."""

from collections import Counter
from dataclasses import dataclass
from random import Random

from testkit.checkers.histories_availability import NODES, SimulatedRun

KEPT, LOST, SEEN_THEN_LOST = "kept", "lost", "seen, then lost"
LATE = "late"  # only the repeated final reads show it
QUEUED = "queued"  # it is safe, but has not arrived when the wait ends
CACHED = "cached"  # it is lost, but a cache shows it to the final reads
UNREAD = "unread"  # as a trouble: all final reads fail
DOWN_S, UP_S, LOAD_S, FINAL_S = 6, 8, 14, 17.1
SEEK = {"seek_to_beginning": True}


@dataclass
class Write:
    at: float
    key: str | None
    value: int
    fate: str = KEPT
    offset: int = 0


class FatedRun(SimulatedRun):
    """All nodes are killed once. `troubles` are the fates that occur; the kill takes the last writes before it."""

    workload, model, keys = "", "eventual", ("a", "b", "c")

    def __init__(self, seed, troubles, count=60):
        super().__init__(LOAD_S)
        self.rng, self.troubles = Random(seed), troubles
        self.inject("kill", DOWN_S, UP_S, nodes=NODES)
        times = [at for number in range(count) if not DOWN_S - 0.1 <= (at := 0.1 + number * 13 / count) <= UP_S]
        self.writes = [Write(at, self.choose_key(value), value) for value, at in enumerate(times)]
        self._deal([write for write in self.writes if write.at < DOWN_S], (LOST, SEEN_THEN_LOST, CACHED))
        self._deal(list(self.writes), (QUEUED, LATE))
        self.fates = Counter(write.fate for write in self.writes)
        self._assign_offsets()
        for write in self.writes:
            self.write(write)
        self.observe([write for write in self.writes if write.at < DOWN_S and write.fate != LOST])
        if UNREAD not in troubles:
            self._end()

    def _deal(self, writes, fates):
        for fate in fates:
            for _ in range(self.rng.randint(1, 6) if fate in self.troubles else 0):
                writes.pop().fate = fate

    def _assign_offsets(self):
        """After the restart, a log uses the offsets of its lost records again."""
        sent, kept = Counter(), Counter()
        for write in self.writes:
            write.offset = sent[write.key] if write.at < DOWN_S else kept[write.key]
            sent[write.key] += 1
            kept[write.key] += write.fate not in (LOST, SEEN_THEN_LOST)

    def _end(self):
        for number, fates in enumerate([(KEPT, CACHED), (KEPT, CACHED, LATE)]):
            for process, node in enumerate(NODES, 100):
                self.read(FINAL_S + number * 0.4, process, node, self.select(*fates))
        if QUEUED in self.troubles:
            self.emit(FINAL_S + 0.8, "writes-in-doubt", kind="still-arriving", says="data was still arriving")
        if CACHED in self.troubles:
            keys = [write.key for write in self.select(CACHED)] if self.workload == "write-once" else []
            self.emit(FINAL_S + 0.8, "writes-in-doubt", kind="conflicting-evidence", says="the database lacks some", keys=keys)

    def select(self, *fates):
        return [write for write in self.writes if write.fate in fates]

    def choose_key(self, value):
        return self.rng.choice(self.keys)

    def group(self, writes):
        """Return these writes by key, with an entry for every key of the run."""
        by_key = {write.key: [] for write in self.writes}
        for write in writes:
            by_key[write.key].append(write)
        return by_key

    def call(self, at, process, f, value, node="n1", result=None):
        return self.add_call(at, at, process, f, value, node, result=result)

    def observe(self, writes):
        self.read(DOWN_S - 0.05, 50, "n1", writes)

    def count_truth(self):
        """Return how many writes the run's evidence shows to be lost, and how many it leaves undecided."""
        if UNREAD in self.troubles:
            return 0, len(self.writes)
        gone = self.select(LOST, SEEN_THEN_LOST)
        lost = sum(QUEUED not in self.troubles or self.is_overtaken(write) for write in gone)
        named = self.fates[CACHED] if self.workload == "write-once" else 0
        return lost, len(gone) - lost + self.fates[QUEUED] + named

    def is_overtaken(self, write):
        return False


class SetRun(FatedRun):
    workload, keys = "set", (None,)

    def wrap(self, key, value):
        return value if key is None else {"key": key, "value": value}

    def write(self, write):
        self.call(write.at, 0, "add", self.wrap(write.key, write.value))

    def read(self, at, process, node, writes):
        for key, shown in self.group(writes).items():
            self.call(at, process, "read", self.wrap(key, None), node, self.wrap(key, [write.value for write in shown]))


class KeyedSetRun(SetRun):
    keys = tuple("abcdefgh")


class ItemRun(SetRun):
    """An application's items: each write is a set of its own."""

    workload = "write-once"

    def choose_key(self, value):
        return f"item{value}"


class ListRun(FatedRun):
    workload, model = "list-append", "serializable"

    def write(self, write):
        self.call(write.at, 0, "txn", [["append", write.key, write.value]])

    def observe(self, writes):
        if QUEUED not in self.troubles:  # or else the two orders of a list would prove a violation
            super().observe(writes)

    def read(self, at, process, node, writes):
        for key, shown in self.group(writes).items():
            self.call(at, process, "txn", [["r", key, None]], node, [["r", key, [write.value for write in shown]]])


class QueueRun(FatedRun):
    workload, model, keys = "total-queue", "linearizable", (None,)

    def write(self, write):
        self.call(write.at, 0, "enqueue", write.value)

    def observe(self, writes):
        """An element that came out cannot be lost, so nobody looks before the end."""
        self.taken = set()

    def read(self, at, process, node, writes):
        values = [write.value for write in writes if write.value not in self.taken]
        self.taken.update(values)
        self.call(at, process, "drain", None, node, values)


class LogRun(FatedRun):
    workload, model = "log", "linearizable"

    def write(self, write):
        self.call(write.at, 0, "send", [["send", write.key, write.value]], result=[["send", write.key, [write.offset, write.value]]])

    def read(self, at, process, node, writes):
        self.call(at, process, "assign", list(self.keys), node).ext = SEEK
        size = self.rng.choice([7, 200])
        for batch in [*(writes[start : start + size] for start in range(0, len(writes), size)), []]:
            records = {}
            for write in batch:
                records.setdefault(write.key, []).append([write.offset, write.value])
            self.call(at, process, "poll", [["poll"]], node, [["poll", records]])

    def is_overtaken(self, write):
        return any(other.key == write.key and other.offset >= write.offset for other in self.select(KEPT, CACHED, LATE))


RUNS = {"set": SetRun, "keyed sets": KeyedSetRun, "items": ItemRun, "lists": ListRun, "queue": QueueRun, "log": LogRun}
