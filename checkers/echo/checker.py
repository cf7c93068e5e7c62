"""Compare each echo's response with its request. The package docstring describes the rule."""

from __future__ import annotations

from functools import partial
from typing import Any, ClassVar

from splitbrain.checkers.acts import Act, acts_by_key, in_key, of_key, strange
from splitbrain.checkers.findings import Findings
from splitbrain.checkers.transactions.txns import ident, plain, show
from splitbrain.harness.checker import CheckContext
from splitbrain.harness.history.history import History
from splitbrain.harness.verdict import Anomaly, Verdict

WRONG = "wrong-echo"


class Echo:
    """Checks `echo` ops."""

    name: ClassVar[str] = "echo"
    shrinks_like: ClassVar[str] = "unique-ids"

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with the facts "sent" and "came_back"."""
        findings = Findings(context.expected, [WRONG])
        sent = returned = 0
        for key, acts in acts_by_key(history).items():
            for act in acts:
                if act.f != "echo":
                    raise strange(act, f"{act.f!r} is not `echo`")
                sent += 1
                returned += act.ok
                if act.ok and ident(act.given) != ident(act.asked):
                    findings.add(WRONG, (), partial(_tell, key, act))
        return findings.verdict({"sent": sent, "came_back": returned}, "" if returned else "nothing came back")


def _tell(key: Any, act: Act) -> Anomaly:
    message = f"{in_key(key)}#{act.call}{act.place} sent {show(act.asked)} and got {show(act.given)}"
    return Anomaly(WRONG, message, sorted(act.ops), key=plain(key), witness={"echo": act.call})


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the quoted op received something other than what it sent."""
    quoted = next((act for act in of_key(history, anomaly.key) if act.call == anomaly.witness["echo"]), None)
    return quoted is not None and quoted.ok and ident(quoted.given) != ident(quoted.asked)
