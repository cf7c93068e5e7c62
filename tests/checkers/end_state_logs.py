"""Builds the event logs that the tests of the end-of-run checks use."""

from splitbrain.harness.core.op import Op

NODES = ["n1", "n2", "n3"]
S = 1_000_000_000


class Log:
    """Builds a history in which each operation's time is its position, in seconds."""

    def __init__(self):
        self.ops, self.process = [], 0

    def call(self, f, value, node, answer=None, outcome="ok"):
        self.process += 1
        for type_, its in (("invoke", value), (outcome, value if answer is None else answer)):
            self.ops.append(Op(len(self.ops), len(self.ops) * S, self.process, type_, f, its, node=node))
