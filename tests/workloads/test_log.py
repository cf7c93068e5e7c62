"""The final polls of the log workload."""

import msgspec

from splitbrain.harness.core.generators.simulate import perfect, simulate
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.workloads.log import LogWorkload


def test_after_a_failed_final_poll_the_topics_are_chosen_again():
    """A new client has no topics assigned, and its empty answer would be mistaken for the end of the log."""
    answers = iter([("ok", {"t": [[0, 0]]}), ("fail", {}), ("ok", {"t": [[0, 0]]}), ("ok", {}), ("ok", {})])

    def complete(op):
        type_, found = next(answers) if op.f == "poll" else ("ok", None)
        return msgspec.structs.replace(perfect(op), type=type_, value=[["poll", found]])

    ops = simulate(LogWorkload(WorkloadContext(["n1", "n2"], 1, "", {}, "", 1)).final(), complete, clients=1)
    asked = [f"{op.f} {op.node}" for op in ops if op.type == "invoke"]
    assert asked == ["assign n1", "poll n1", "poll n1"] * 2 + ["assign n2", "poll n2"]
