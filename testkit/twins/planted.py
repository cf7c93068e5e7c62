"""Plays a workload against a correct store into which single bugs are planted, to measure which share of them the load shows.

The store executes each request when it is sent. A bug is planted at a write, and at most one in each key, so that each anomalous key of
the history stands for one bug that was found.
"""

from collections import defaultdict
from random import Random

from splitbrain.checkers.registers.checker import LinearizableRegister
from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.generators.simulate import SECOND, simulate
from splitbrain.harness.core.op import FAIL, INFO, Op
from splitbrain.harness.core.verdicts.service import is_read_only_txn
from splitbrain.harness.history.history import History
from splitbrain.harness.run.load.pacing import pace_load
from testkit.twins.play import check_history

MS = SECOND // 1000
TIMEOUT_NS = 2 * SECOND


def is_read(op):
    return op.f == "read" or (op.f == "txn" and is_read_only_txn(op.value))


class Store:
    """Registers, sets and lists. Subclasses plant bugs; `planted` has the keys that got one."""

    def __init__(self, seed=0):
        self.rng, self.now, self.node = Random(seed), 0, ""
        self.registers, self.sets, self.planted = {}, defaultdict(list), set()

    def begin(self, op):
        """Return the nanoseconds until the answer to a request, or None if it times out."""
        return self.rng.randrange(MS, 6 * MS)

    def read(self, key, ext=None):
        return self.registers.get(key)

    def write(self, key, value, ext=None):
        self.registers[key] = value

    def cas(self, key, old, new, ext=None):
        if self.registers.get(key) != old:
            return False
        self.write(key, new)
        return True

    def txn(self, micro_ops, ext=None):
        done = []
        for f, key, value in micro_ops:
            if f == "append":
                self.add(key, value)
            done.append([f, key, self.elements(key) if f == "r" else value])
        return done

    def add(self, name, element, ext=None):
        self.sets[name].append(element)

    def remove(self, name, element, ext=None):
        self.sets[name] = [other for other in self.sets[name] if other != element]

    def elements(self, name, ext=None):
        return list(self.sets[name])


class Undoing(Store):
    """Every `every_s` seconds it has a bug with the write that it executed last: `after_s` later, it calls `strike` with that write."""

    def __init__(self, seed, every_s, after_s):
        super().__init__(seed)
        self.every_ns, self.after_ns = round(every_s * SECOND), round(after_s * SECOND)
        self.next_ns, self.last, self.due = self.rng.randrange(self.every_ns), None, []

    def write(self, key, value, ext=None):
        self.last = key, self.registers.get(key), value
        super().write(key, value)

    def begin(self, op):
        if self.now >= self.next_ns and self.last is not None and self.last[0] not in self.planted:
            self.planted.add(self.last[0])
            self.due.append((self.now + self.after_ns, *self.last))
            self.next_ns = self.now + self.rng.randrange(2 * self.every_ns)
        while self.due and self.due[0][0] <= self.now:
            self.strike(*self.due.pop(0)[1:])
        return super().begin(op)


class Losing(Undoing):
    """The write is lost: unless it has been overwritten, the key has its former value again."""

    def strike(self, key, former, value):
        if self.registers[key] == value:
            self.registers[key] = former


class Repeating(Undoing):
    """The write is applied once more."""

    def strike(self, key, former, value):
        self.registers[key] = value


class FailingOver(Store):
    """n1 is isolated at `at_s`, and the others elect a primary in 0.6 s. Writes time out on n1, and elsewhere during the election.

    Reads on the other nodes wait for the election. Those on n1 are answered from its old state for `lease_s`, and then time out.
    With `loses`, the new primary lacks the last acknowledged write.
    """

    def __init__(self, seed, at_s, lease_s=0.0, loses=False):
        super().__init__(seed)
        self.start = round(at_s * SECOND)
        self.elected, self.lease_end, self.end = self.start + 600 * MS, self.start + round(lease_s * SECOND), self.start + 1800 * MS
        self.loses, self.old, self.last = loses, None, None

    def begin(self, op):
        latency_ns = super().begin(op)
        if not self.start <= self.now < self.end:
            return latency_ns
        if self.old is None:
            self.old = dict(self.registers), {name: list(elements) for name, elements in self.sets.items()}
            if self.loses:
                self.last()
        if self.node == "n1":
            return latency_ns if is_read(op) and self.now < self.lease_end else None
        if self.now < self.elected:
            return self.elected - self.now + latency_ns if is_read(op) else None
        return latency_ns

    def is_deposed(self):
        return self.node == "n1" and self.start <= self.now < self.end

    def read(self, key, ext=None):
        return self.old[0].get(key) if self.is_deposed() else super().read(key)

    def elements(self, name, ext=None):
        return list(self.old[1].get(name, ())) if self.is_deposed() else super().elements(name)

    def write(self, key, value, ext=None):
        former = self.registers.get(key)
        self.last = lambda: self.registers.update({key: former})
        super().write(key, value)

    def add(self, name, element, ext=None):
        self.last = lambda: self.sets[name].remove(element)
        super().add(name, element)


class Retrying(Store):
    """The first write after `at_s` is applied but not answered, and is applied again 1.5 s later."""

    def __init__(self, seed, at_s):
        super().__init__(seed)
        self.start, self.retry = round(at_s * SECOND), None

    def begin(self, op):
        if self.retry is not None and self.now >= self.start + 1500 * MS:
            self.write(**self.retry)
            self.retry = None
        if self.now >= self.start and op.f == "write" and not self.planted:
            self.planted.add(op.value["key"])
            self.retry = op.value
            self.write(**op.value)
            return None
        return super().begin(op)


def run_planted(workload, store, seconds, rate=200):
    """Run the load and the final reads against the store. Return the history and its phases."""
    context = workload.context

    def complete(op, offset_ns=0):
        store.now = op.time + offset_ns
        store.node = op.node = op.node or context.nodes[op.process % context.concurrency % len(context.nodes)]
        if (latency_ns := store.begin(op)) is None:
            return Op(-1, op.time + TIMEOUT_NS, op.process, FAIL if op.f == "read" else INFO, op.f, op.value, "timeout", op.node)
        result = workload.complete(op, workload.apply(store, op))
        return Op(-1, op.time + latency_ns, op.process, result.type, op.f, result.value, result.error, op.node)

    load = gen.time_limit(seconds, pace_load(workload, rate, context.seed))
    ops = simulate(load, complete, context.concurrency, limit=10**9)
    final_start = ops[-1].time + 5 * SECOND
    store.next_ns = 1 << 62  # no more bugs
    final = simulate(gen.clients(workload.final()), lambda op: complete(op, final_start), context.concurrency, limit=10**9)
    for op in final:
        op.index, op.time, op.process = op.index + len(ops), op.time + final_start, op.process + 10**6 * context.concurrency
    phases = [Phase("healthy", 0, SECOND), Phase("fault", SECOND, final_start - 1), Phase("final", final_start, 1 << 62)]
    return History([*ops, *final]), phases


def check_planted(workload, store, seconds, rate=200):
    """Return the verdict on a run against the store."""
    return check_history(workload, *run_planted(workload, store, seconds, rate))


def measure_share(workload, store, seconds):
    """Return the share of the store's planted bugs that make a register not linearizable."""
    history, _ = run_planted(workload, store, seconds)
    verdict = LinearizableRegister("cas-register").check(history, CheckContext())
    return sum(verdict.counts.values()) / len(store.planted)
