"""A node that answers while it is down denies VALID. Clients that route, proxies and restarts by others do not."""

import pytest

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.safeguards.dead_answers import check_dead_answers
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History

SERVERS, VIA = ["n1", "n2"], {"event": "via", "nodes": ["n3"]}


def is_denied(kind, down, request=(30, 40), f="add", outcome="ok", stayed=True, events=()):
    """Check a run in which a fault holds these nodes from time 20 to 80, and a client of n1 makes one request."""
    healed = {"nodes": {node: {"held": stayed} if kind == "pause" else {"started": stayed} for node in down}}
    if kind == "kill":
        healed["killed"] = {node: {"was_up": True, "stayed_down": stayed} for node in down}
    rows = [
        (10, "nemesis:0", "invoke", kind, {}),
        (20, "nemesis:0", "ok", kind, {"nodes": down}),
        (80, "nemesis:0", "invoke", "heal", {"of": 0}),
        (90, "nemesis:0", "ok", "heal", {"of": 0, "evidence": healed}),
        (request[0], 0, "invoke", f, 1, None, "n1"),
        (request[1], 0, outcome, f, 1, None, "n1"),
    ]
    history = History([Op(index, *row) for index, row in enumerate(sorted(rows))])
    return bool(check_dead_answers(history, CheckContext(nodes=SERVERS, events=list(events), is_run=True)))


def tell_role(node, asked=30, at=40):
    return {"event": "role-answer", "node": node, "asked": asked, "at": at}


DENIED = {
    "no server is up": {"down": SERVERS},
    "the only proxy is down": {"down": ["n3"], "events": [VIA]},
    "it tells its role": {"down": ["n2"], "events": [tell_role("n2")]},
}
ALLOWED = {
    "the client may have used n2": {"down": ["n1"]},
    "the proxy answers itself": {"down": SERVERS, "events": [VIA]},
    "sent before the fault held": {"down": SERVERS, "request": (15, 40), "events": [tell_role("n1", asked=15)]},
    "answered during the heal": {"down": SERVERS, "request": (30, 85), "events": [tell_role("n1", at=85)]},
    "it failed": {"down": SERVERS, "outcome": "fail"},
    "prefetched": {"down": SERVERS, "f": "dequeue"},
    "restarted by others": {"down": SERVERS, "stayed": False, "events": [tell_role("n1")]},
    "restarted and ended by others": {"down": SERVERS, "events": [{"event": "exit-by-others", "node": "n1", "time": 50}]},
}


@pytest.mark.parametrize("kind", ["kill", "pause"])
@pytest.mark.parametrize("case", [*DENIED, *ALLOWED])
def test_only_an_answer_that_no_running_node_can_have_given_counts(kind, case):
    assert is_denied(kind, **(DENIED | ALLOWED)[case]) == (case in DENIED)
