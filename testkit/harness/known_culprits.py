"""Simulates write-once runs in which one known fault of seven loses data. The product's own `WritePool` chooses the samples."""

from random import Random

from splitbrain.harness.core.op import Op
from splitbrain.harness.run.clients.write_sampler import WritePool
from testkit.checkers.histories_availability import NODES, SimulatedRun, isolate, to_ns

HARMS = ("empty", "tail", "scatter", "isolate")
FAULTS, PERIOD_S, WRITES_PER_S, REJOIN_S = 7, 3, 12, 0.3
SECONDS = PERIOD_S * (FAULTS + 2)


class CulpritRun(SimulatedRun):
    """The harmful fault lasts from `start_s` to `end_s`. While any fault is active, a read may miss the latest write."""

    def __init__(self, harm, seed, has_samples=True):
        super().__init__(SECONDS)
        self.harm, self.rng = harm, Random(seed)
        starts = [round(PERIOD_S * (number + 1) + self.rng.random(), 1) for number in range(FAULTS)]
        self.periods = [(start, start + self.rng.choice((1.0, 1.5))) for start in starts]
        self.start_s, self.end_s = self.rng.choice(self.periods[1:])
        self.doomed = set()
        for start, end in self.periods:
            kind, value = self._choose_fault(is_harmful=start == self.start_s)
            self.inject(kind, start, end, rejoins=dict.fromkeys(value["nodes"], end + REJOIN_S), **value)
        for number in range(1, SECONDS * WRITES_PER_S):
            self._write_and_read(number)
        self.finish()
        if has_samples:
            self._take_samples()

    def _choose_fault(self, is_harmful):
        if is_harmful:
            return ("partition", isolate("n1")) if self.harm == "isolate" else ("power", {"nodes": NODES})
        node = self.rng.choice(NODES)
        return self.rng.choice([("partition", isolate(node)), ("pause", {"nodes": [node]}), ("kill", {"nodes": [node]})])

    def _is_doomed(self, at, node):
        if self.harm == "isolate":
            return node == "n1" and self.start_s <= at < self.end_s
        if self.harm == "scatter":
            return at < self.start_s and self.rng.random() < 0.1
        return (0 if self.harm == "empty" else self.start_s - 2) <= at < self.start_s

    def _write_and_read(self, number):
        at, node, key = number / WRITES_PER_S, NODES[number % len(NODES)], f"k{number}"
        if self.harm != "isolate" and self.start_s <= at < self.end_s:
            return
        if self._is_doomed(at, node):
            self.doomed.add(number)
        self.add_call(at, at + 0.01, 0, "add", {"key": key, "value": number}, node)
        is_stale = any(start <= at < end for start, end in self.periods)
        reads = [(at + 0.02, 1, NODES[(number + 1) % len(NODES)], not is_stale)]
        reads += [(SECONDS + 3.1, 10 * number + offset, each, number not in self.doomed) for offset, each in enumerate(NODES)]
        for time, process, reader, is_shown in reads:
            result = {"key": key, "value": [number] if is_shown else []}
            self.add_call(time, time + 0.01, process, "read", {"key": key, "value": None}, reader, result=result)

    def _take_samples(self):
        pool, due = WritePool("", has_passive_reads=False), [end + REJOIN_S + 0.05 for _, end in self.periods]
        for op in self.ops:
            if due and op.time > to_ns(due[0]):
                at, writes = due.pop(0), pool.choose()
                missing = [write.index_of_ack for write in writes if at > self.start_s and write.value in self.doomed]
                present = [write.index_of_ack for write in writes if write.index_of_ack not in missing]
                self.emit(at, "writes-sampled", began=to_ns(at), ended=to_ns(at + 0.01), present=present, missing=missing, is_complete=True)
            pool.observe(op)

    @property
    def culprit(self) -> Op:
        """The injection of the harmful fault."""
        return next(op for op in self.ops if not op.is_client and op.time == to_ns(self.start_s))
