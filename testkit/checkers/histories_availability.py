"""Simulates runs against a system whose outages are known exactly. All times are multiples of 10 ms, so an oracle can visit each."""

import json
from random import Random

import msgspec

from splitbrain.harness.check.jobs.case import build_run_context
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from splitbrain.harness.store.plan import Plan, write_plan

TICK = 10_000_000
NODES = ["n1", "n2", "n3"]
REFUSE, BUSY, HANG, ANSWER_NO, LOSE = "refuse", "busy", "hang", "answer no", "lose"
OUTCOMES = {
    REFUSE: ("fail", "Definite: no leader"),
    BUSY: ("fail", "Definite: busy"),
    HANG: ("info", "timeout"),
    ANSWER_NO: ("fail", "the old value differed"),
}


def to_ns(seconds):
    return round(seconds * 100) * TICK


def isolate(node):
    """Return the value of a partition that isolates a node."""
    others = [other for other in NODES if other != node]
    return {"nodes": [node], "pairs": [pair for other in others for pair in ([node, other], [other, node])]}


class SimulatedRun:
    """A run of `seconds`, whose final heal comes two seconds before the end of the load."""

    def __init__(self, seconds=30, **failover):
        self.seconds, self.ops, self.events, self.kept = seconds, [], [], []
        self.emit(0, "nodes", nodes=NODES)
        self.emit(0, "failover", **{"T": 1.0, **failover})
        self.emit(0, "backoff", max_s=0.2)
        for phase, at in (("healthy", 0), ("fault", 2), ("heal", seconds - 2), ("final", seconds + 3), ("end", seconds + 4)):
            self.emit(at, "phase", phase=phase)
        self.healed = {"of": "all", "not_recovered": []}
        self.add_call(seconds - 2, seconds - 2, "nemesis", "heal", self.healed)

    def emit(self, at_s, event, **fields):
        self.events.append({"time": to_ns(at_s), "event": event, **fields})
        return self

    def add_call(self, start, end, process, f, value, node=None, type_="ok", error=None, result=None):
        self.ops.append(Op(-1, to_ns(start), process, "invoke", f, value, None, node))
        self.ops.append(Op(-1, to_ns(end), process, type_, f, value if result is None else result, error, node))
        return self.ops[-2]

    def inject(self, kind, start, end, rejoins=None, **value):
        """Add a fault. `rejoins` maps each watched node to the time at which it is ready again, or None."""
        process = f"nemesis:{len(self.ops)}"
        injection = self.add_call(start, start, process, kind, value)
        self.add_call(end, end, process, "heal", {"of": injection, "evidence": {"exercised": True}})
        if rejoins:
            self.emit(end, "rejoining", of=injection, nodes=list(rejoins))
        for node, at in (rejoins or {}).items():
            if at is not None:
                self.emit(at, "rejoined", of=injection, node=node)
        return self

    def add_load(
        self, behave, rate=50, make=lambda number: ("add", number), seed=1, nodes=NODES, is_idle=lambda at: False, clients=2, timeout_s=2.0
    ):
        """Run `clients` on each node. `behave(at, node, f, value)` returns one of the constants, a latency, or None for a success."""
        rng, threads = Random(seed), clients * len(nodes)
        free_at, processes = [0.0] * threads, list(range(threads))
        at, number = 0.0, 0
        while (at := max(at + rng.uniform(0, 2 / rate), min(free_at))) < self.seconds:
            if is_idle(at):
                continue
            thread = free_at.index(min(free_at))
            node, (f, value) = nodes[thread % len(nodes)], make(number)
            number += 1
            behaviour = behave(to_ns(at) / 1e9, node, f, value)
            latency = behaviour if isinstance(behaviour, float) else timeout_s if behaviour == HANG else 0.01
            type_, error = OUTCOMES.get(behaviour, ("ok", None))
            free_at[thread] = at + latency
            self.add_call(at, at + latency, processes[thread], f, value, node, type_, error)
            if type_ == "info":
                processes[thread] += threads
            if type_ == "ok" and behaviour != LOSE:
                self.kept.append(value)
        return self

    def finish(self):
        """Return the history and the context of its check."""
        self.ops.sort(key=lambda op: op.time)
        self.events.sort(key=lambda event: event["time"])
        for index, op in enumerate(self.ops):
            op.index = index
        for fields in (*self.events, *(op.value for op in self.ops if op.f == "heal")):
            if isinstance(fields.get("of"), Op):
                fields["of"] = fields["of"].index
        return History(self.ops), build_run_context(False, Events(self.events), NODES, [], "")

    def store(self, folder, **plan):
        """Write the folder of a run of the workload `set`, with final reads."""
        for number, node in enumerate(NODES):
            self.add_call(self.seconds + 3.1, self.seconds + 3.2, 10**6 + number, "read", None, node, result=self.kept)
        return self.store_as("set", folder, **plan)

    def store_as(self, workload, folder, **plan):
        """Write the folder of a run with only the operations that were added."""
        self.finish()
        folder.mkdir(parents=True)
        write_plan(Plan("quorum_store", workload=workload, seed=1, **plan), folder / "plan.toml")
        header = {"splitbrain": 1, "run": folder.name, "workload": workload, "target": "quorum_store"}
        (folder / "history.jsonl").write_bytes(msgspec.json.Encoder().encode_lines([header, *self.ops]))
        (folder / "events.jsonl").write_text("".join(json.dumps(event) + "\n" for event in self.events))
        return folder


def store_register_run(folder, final_values, **plan):
    """Two clients write 1 and then 2 to a key. Others read it at the end, one on each node."""
    run = SimulatedRun()
    for value in (1, 2):
        run.add_call(value, value + 0.1, value, "write", {"key": "k", "value": value}, "n1")
    for process, (node, value) in enumerate(zip(NODES, final_values, strict=True), 10):
        run.add_call(33.1, 33.2, process, "read", {"key": "k", "value": None}, node, result={"key": "k", "value": value})
    return run.store_as("register", folder / "run", **plan)
