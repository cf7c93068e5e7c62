"""A made-up run with faults and lost writes, for the tests of the fixes that a verdict names."""

import json

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.store.plan import Plan, write_plan

NODES = ["n1", "n2", "n3"]
WRITES, FINAL_S = 300, 40  # element N is written at N / 10 seconds


class Run:
    """A made-up run of 30 s on three nodes, whose primary is n1 at first."""

    def __init__(self, folder, workload="set"):
        self.folder, self.workload = folder, workload
        self.ops, self.events, self.unsent = [], [], set()
        self.add_event(0, "nodes", nodes=NODES, serving=NODES)
        self.add_event(0, "phase", phase="fault")
        self.add_event(FINAL_S, "phase", phase="final")
        self.add_event(FINAL_S + 5, "phase", phase="check")
        self.add_event(0, "primary-changed", primaries=["n1"], before=[])

    def add_event(self, at_s, event, **fields):
        self.events.append({"time": round(at_s * 1e9), "event": event, **fields})

    def add_risks(self, *mechanisms, nodes=NODES, client=False, unread=None):
        risks = [{"mechanisms": [name], "says": f"{name} is risky", "action": "Change it", "options": ["safe=yes"]} for name in mechanisms]
        self.add_event(0, "risks", found=[{"risk": risk, "client": client, "nodes": nodes} for risk in risks], unread=unread or {})

    def add_call(self, at_s, process, f, asked, answer, node=None):
        call = {"time": round(at_s * 1e9), "process": process, "type": "invoke", "f": f, "value": asked, "node": node}
        self.ops += [call, {**call, "time": call["time"] + 10**7, "type": "ok", "value": answer}]
        return call

    def add_fault(self, kind, nodes, from_s, to_s):
        value = {"nodes": nodes}
        if kind == "partition":
            value["pairs"] = [[a, b] for a in NODES for b in NODES if (a in nodes) != (b in nodes)]
        elif "n1" in nodes:
            self.unsent.update(range(from_s * 10, to_s * 10))
        injection = self.add_call(from_s - 0.05, f"nemesis:{from_s}", kind, value, value)
        self.add_call(to_s - 0.05, f"nemesis:{from_s}", "heal", {"of": injection}, {"evidence": {"exercised": True}})

    def add_failover(self, kind="partition"):
        """Let a fault hit n1 from 10 to 16 s, and n2 take over at 15 s."""
        self.add_fault(kind, ["n1"], 10, 16)
        self.add_event(15, "primary-changed", primaries=["n2"], before=["n1"])

    def check(self, lost=(), lacking=NODES, duplicated=()):
        sent = [element for element in range(WRITES) if element not in self.unsent]
        for element in sent:
            f, value = {"set": ("add", element), "total-queue": ("enqueue", element)}.get(self.workload, ("txn", [["append", 0, element]]))
            self.add_call(element / 10, 0, f, value, value, "haproxy")
        for at, node in enumerate(NODES):
            shown = [element for element in sent if element not in lost or node not in lacking]
            self._add_final_read(at, [*shown, *duplicated])
        self._write()
        results = check_path(self.folder, CheckRequest(), has_idle_core=False)
        assert results.valid is False, results
        return results

    def _add_final_read(self, at, shown):
        if self.workload == "set":
            self.add_call(FINAL_S + at, 1, "read", None, shown, NODES[at])
        elif self.workload == "total-queue":
            self.add_call(FINAL_S + at, 1, "drain", None, [] if at else shown, NODES[at])
        else:
            self.add_call(FINAL_S + at, 1, "txn", [["r", 0, None]], [["r", 0, shown]], NODES[at])

    def _write(self):
        self.ops.sort(key=lambda op: op["time"])
        for index, op in enumerate(self.ops):
            op["index"] = index
            if (op["type"], op["f"]) == ("invoke", "heal"):
                op["value"] = {"of": op["value"]["of"]["index"]}
        self.events.sort(key=lambda event: event["time"])
        write_plan(Plan("redis", workload=self.workload, seed=1), self.folder / "plan.toml")
        for name, rows in (("history.jsonl", self.ops), ("events.jsonl", self.events)):
            (self.folder / name).write_text("".join(json.dumps(row) + "\n" for row in rows))
