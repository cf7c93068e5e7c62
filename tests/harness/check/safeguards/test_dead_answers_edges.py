"""A node that may have been up when it answered costs no run its VALID."""

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.safeguards.dead_answers import check_dead_answers
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History


def is_denied(pauses, teller="", unverified=""):
    """Check a run with these pauses, each a node and two times. From time 30 to 40, a write succeeds and `teller` tells its role."""
    ops = []

    def add(*fields):
        ops.append(Op(len(ops), *fields))

    injections = {}
    for time in range(100):
        if time in (30, 40):
            add(time, 0, "invoke" if time == 30 else "ok", "add", 1, None, "n1")
        for number, (node, start, end) in enumerate(pauses):
            process = f"nemesis:{number}"
            if time == start:
                injections[number] = len(ops)
                add(time, process, "invoke", "pause", {})
                add(time, process, "ok", "pause", {"nodes": [node]})
            elif time == end:
                evidence = {"nodes": {node: {"held": True}}, "unverified": unverified}
                add(time, process, "invoke", "heal", {"of": injections[number]})
                add(time, process, "ok", "heal", {"of": injections[number], "evidence": evidence})
    events = [{"event": "role-answer", "node": teller, "asked": 30, "at": 40}] if teller else []
    return bool(check_dead_answers(History(ops), CheckContext(nodes=["n1", "n2"], events=events, is_run=True)))


def test_a_role_counts_only_from_the_node_that_was_certainly_down():
    pause = ("n1", 20, 80)
    assert is_denied([pause], "n1")
    assert not is_denied([pause], "n2")
    assert not is_denied([pause], "n1", unverified="it had lapsed")
    assert not is_denied([pause, ("n1", 50, 60)], "n1")


def test_a_write_counts_only_while_the_downtimes_overlap():
    assert is_denied([("n1", 20, 80), ("n2", 25, 45)])
    assert not is_denied([("n1", 20, 80), ("n2", 35, 45)])
    assert not is_denied([("n1", 20, 80), ("n2", 25, 35)])
