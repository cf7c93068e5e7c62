"""Compare each echo's response with its request. The package docstring describes the rule."""

from __future__ import annotations

from functools import partial
from typing import Any, ClassVar

from splitbrain.checkers import signatures
from splitbrain.checkers.acts import Act, acts_by_key, format_key_prefix, get_acts_of_key, make_unsupported_op_error
from splitbrain.checkers.echo import WRONG
from splitbrain.checkers.findings import Findings
from splitbrain.checkers.samples import take_sample
from splitbrain.checkers.transactions.txns import format_value, to_hashable, to_json_value
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History


class Echo:
    """Checks `echo` ops."""

    name: ClassVar[str] = "echo"
    signature = signatures.ECHO
    shrinks_like: ClassVar[str] = "unique-ids"

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with the facts "sent" and "came_back"."""
        findings = Findings(context.expected, [WRONG])
        sent = returned = 0
        sample = take_sample("echo", history)
        for key, acts in acts_by_key(sample.history).items():
            for act in acts:
                if act.f != "echo":
                    raise make_unsupported_op_error(act, f"{act.f!r} is not `echo`")
                sent += 1
                returned += act.ok
                if act.ok and to_hashable(act.given) != to_hashable(act.asked):
                    findings.add(WRONG, (), partial(_explain, key, act))
        facts = sample.correct(findings, {"sent": sent, "came_back": returned})
        return findings.verdict(facts, "" if facts["came_back"] else "no echo succeeded")


def _explain(key: Any, act: Act) -> Anomaly:
    message = f"{format_key_prefix(key)}#{act.call}{act.place} sent {format_value(act.asked)} and got {format_value(act.given)}"
    return Anomaly(WRONG, message, sorted(act.ops), key=to_json_value(key), witness={"echo": act.call})


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the quoted op received something other than what it sent."""
    quoted = next((act for act in get_acts_of_key(history, anomaly.key) if act.call == anomaly.witness["echo"]), None)
    return quoted is not None and quoted.ok and to_hashable(quoted.given) != to_hashable(quoted.asked)
