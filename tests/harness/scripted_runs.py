"""Builds stored runs op by op, for tests of the text of verdicts."""

import json
import re

from splitbrain.__main__ import guarded
from splitbrain.harness.store.plan import Plan, write_plan

S = 1_000_000_000
PHASES = {"healthy": 0, "fault": 2, "heal": 40, "settle": 41, "final": 45, "down": 50, "end": 51}


class RunBuilder:
    """A run on n1, n2, ...; process p is a client of node p + 1. Times are seconds."""

    def __init__(self, workload, target="quorum_store", nodes=3, **plan):
        self.plan = Plan(target, workload=workload, nodes=nodes, seed=1, time_limit=38, **plan)
        self.nodes = [f"n{number + 1}" for number in range(nodes)]
        self.cluster, self.phases, self.rows, self.events, self.kinds = {}, dict(PHASES), [], [], []

    def op(self, at, process, f, asked=None, given=None, until=None, outcome="ok", error=None):
        node = self.nodes[process % len(self.nodes)]
        self.rows.append((at, process, "invoke", f, asked, node, None))
        self.rows.append((until or at + 0.01, process, outcome, f, asked if given is None else given, node, error))
        return self

    def fault(self, kind, node, begin, end):
        who = f"nemesis:{len(self.kinds)}"
        self.kinds.append(kind)
        self.rows += [(begin, who, "invoke", kind, {}, None, None), (begin + 0.001, who, "ok", kind, {"nodes": [node]}, None, None)]
        self.rows += [(end, who, "invoke", "heal", None, None, None), (end + 0.001, who, "ok", "heal", None, None, None)]
        return self

    def event(self, at, event, **fields):
        self.events.append({"time": round(at * S), "event": event, **fields})
        return self

    def primaries(self, *sightings):
        before = []
        for at, nodes in sightings:
            self.event(at, "primary-changed", primaries=nodes, before=before, unseen_s=0.5)
            before = nodes
        return self

    def write(self, folder):
        folder.mkdir(parents=True)
        write_plan(self.plan, folder / "plan.toml")
        lines, begun = [{"splitbrain": 1, "run": folder.name, "workload": self.plan.workload, "target": self.plan.target}], {}
        for index, (at, process, type_, f, value, node, error) in enumerate(sorted(self.rows, key=lambda row: row[0])):
            begun.setdefault(process, index)
            op = {"index": index, "time": round(at * S), "process": process, "type": type_, "f": f, "value": value}
            if f == "heal":
                op["value"] = {"of": begun[process], "evidence": {"exercised": True}}
            lines.append({**op, "error": error, "node": node, "ext": None})
        if "final" in self.phases:
            for type_ in ("invoke", "ok"):
                heal = {"process": "nemesis", "type": type_, "f": "heal", "value": {"of": "all", "not_recovered": []}}
                lines.append({"index": len(lines) - 1, "time": 49 * S, **heal, "error": None, "node": None, "ext": None})
        events = [
            {"time": 0, "event": "start", "wall_ns": 0},
            {"time": 0, "event": "nodes", "nodes": self.nodes, **self.cluster},
            {"time": 0, "event": "faults", "faults": {kind: {"possible": True, "why": ""} for kind in self.kinds}},
            *({"time": at * S, "event": "phase", "phase": phase} for phase, at in self.phases.items()),
        ]
        for name, rows in (("history", lines), ("events", sorted([*events, *self.events], key=lambda event: event["time"]))):
            (folder / f"{name}.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
        return folder


def build_lossy_set(kept=10, **plan):
    """Build a run with twenty adds, one per second from 3 s on. The final reads have only the first `kept`."""
    script = RunBuilder("set", **plan)
    for element in range(20):
        script.op(3 + element, element % 3, "add", element)
    for process in range(len(script.nodes)):
        script.op(46 + process / 10, process, "read", None, list(range(kept)))
    return script


def run_cli(capsys, *arguments):
    """Run a command in this process. Return (exit code, stdout with wrapped lines joined, stderr)."""
    code = guarded([str(argument) for argument in arguments])
    out, err = capsys.readouterr()
    return code, re.sub(r"\n {9,}", " ", out), err


def get_verdict_line(text, label):
    """Return the text after a label in a verdict, or "" if it has no such line."""
    return next((each[16:] for each in text.splitlines() if each.startswith(f"  {label} ")), "")


def keyed(value, key="k"):
    return {"key": key, "value": value}
