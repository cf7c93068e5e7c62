"""No override lets Docker restart a primary that would then empty its replicas."""

import msgspec
import pytest

from splitbrain.harness.check.remedies.restart_policies import explain_unsafe_policy
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.records.restarts import RESTART_PROGRAM
from splitbrain.harness.core.verdicts.fixes import Change, FoundRisk, RecordedRisks
from splitbrain.targets.redis.fixes import NO_APPEND_ONLY_FILE


def record(nodes=("n1", "n2"), cache=""):
    risks = RecordedRisks([FoundRisk(NO_APPEND_ONLY_FILE, False, list(nodes))])
    return [
        {"event": "nodes", "nodes": list(nodes), "roles": dict.fromkeys(nodes, "redis"), "serving": list(nodes)},
        {"event": "subject", "cache": cache},
        {"event": "risks", **msgspec.to_builtins(risks)},
    ]


@pytest.mark.parametrize(
    ("events", "service", "written", "is_refused"),
    [
        (record(), "redis", [], True),
        (record(), "redis", [NO_APPEND_ONLY_FILE.action], False),
        (record(), "web", [], False),
        (record(nodes=["n1"]), "redis", [], False),
        (record(cache='save ""'), "redis", [], True),
    ],
)
def test_a_restart_policy_needs_durable_writes(events, service, written, is_refused):
    change = Change(RESTART_PROGRAM, (f"{service}=unless-stopped",))
    assert bool(explain_unsafe_policy(change, [Events(events)], written)) is is_refused
