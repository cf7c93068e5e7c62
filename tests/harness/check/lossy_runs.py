"""Builds and checks stored runs that lose data."""

from splitbrain.checkers.set_full import SetFull
from splitbrain.harness.check.explanations.circumstances import annotate_causes
from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from splitbrain.harness.store.results import combine_verdicts

S = 1_000_000_000
NODES = ["n1", "n2", "n3"]


def make_lossy_history(*faults):
    """Return a history in which n1 acknowledges 200 adds before 20 s, of which 50 remain at the end.

    Each fault is (kind, value, from_s, to_s), optionally followed by the time at which a slow heal completed.
    """
    lines = [(element / 10, element, "add", element, element) for element in range(200)]
    lines += [(21, 900, "read", None, list(range(200))), (25, 901, "read", None, list(range(50)))]
    lines += [(40, 910 + number, "read", None, list(range(50))) for number in range(3)]
    ops = []
    for time, process, f, asked, given in lines:
        ops += [(time, process, "invoke", f, asked, "n1"), (time + 0.01, process, "ok", f, given, "n1")]
    for number, (kind, value, begin, end, *healed) in enumerate(faults):
        ops += [(begin, f"nemesis:{number}", "invoke", kind, {}, None), (begin, f"nemesis:{number}", "ok", kind, value, None)]
        ops += [
            (end, f"nemesis:{number}", "invoke", "heal", number, None),
            (*(healed or [end]), f"nemesis:{number}", "ok", "heal", number, None),
        ]
    ops.sort(key=lambda op: op[0])
    begun = {op[1]: index for index, op in enumerate(ops) if op[2] == "invoke" and op[3] != "heal"}
    history_ops = [
        Op(i, round(t * S), who, type_, f, {"of": begun[who]} if f == "heal" else value, node=at)
        for i, (t, who, type_, f, value, at) in enumerate(ops)
    ]
    for op in history_ops:
        op.node = NODES[op.process - 910] if op.process in (910, 911, 912) else op.node
    return History(history_ops)


def check_lossy_history(history, *events):
    context = CheckContext("linearizable", nodes=NODES, phases=[Phase("final", 39 * S, 50 * S)], is_run=True, events=events)
    results = combine_verdicts("store/x", {"set-full": SetFull().check(history, context)}, "linearizable", [])
    results.coverage = {"faults": {}}
    annotate_causes(Timeline(history, [{"time": 0, "event": "nodes", "nodes": NODES}, *events], NODES), NODES, results)
    return results
