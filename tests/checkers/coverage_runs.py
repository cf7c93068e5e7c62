"""Builds small runs and checks their fault coverage."""

from splitbrain.checkers.coverage import Coverage
from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.checker_spec import Require
from splitbrain.harness.history.history import History

S = 1_000_000_000
PHASES = [Phase("healthy", 0, 10 * S), Phase("fault", 10 * S, 20 * S), Phase("final", 30 * S, 40 * S)]


class Log:
    """Builds a history: pairs of ops with dense indices."""

    def __init__(self):
        self.ops = []

    def add(self, time, process, type_, f, value=None, node=None, error=None):
        self.ops.append(Op(len(self.ops), time, process, type_, f, value, error, node))
        return len(self.ops) - 1

    def client(self, time, f="write", node="n1", type_="ok", count=1, process=0, value=None):
        for _ in range(count):
            self.add(time, process, "invoke", f, value, node)
            self.add(time, process, type_, f, value, node)
        return self

    def fault(self, kind, start, end, in_place=True, exercised=True, line=0, why=None):
        process = f"nemesis:{line}"
        at = self.add(start, process, "invoke", kind, {"line": line})
        value = {"line": line, "nodes": ["n1"], "evidence": {"in_place": in_place}}
        self.add(start + 1, process, "ok" if in_place else "fail", kind, value, error=why)
        self.add(end, process, "invoke", "heal", {"of": at})
        self.add(end + 1, process, "ok", "heal", {"of": at, "evidence": {"exercised": exercised}})
        return self


def context(**changed):
    base = {"nodes": ["n1", "n2"], "phases": PHASES, "requires": [Require("write")], "is_run": True}
    return CheckContext(**{**base, **changed})


def check_coverage(log, **changed):
    return Coverage().check(History(log.ops), context(**changed))


def log_with_enough_ops():
    return Log().client(5 * S, count=25).client(15 * S, count=25)
