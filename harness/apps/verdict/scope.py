"""The named scopes of a run on recorded requests, and what its verdict says about those and about a shard."""

from __future__ import annotations

from enum import IntEnum

from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.store.trials import Recorded, TrialLog

ALL = "all"


class Stage(IntEnum):
    """The kinds of trial, in the order in which they run."""

    LIKELY_RACE = 0
    WRITE_RACE = 1
    READ_RACE = 2
    LOSS = 3  # also duplicates
    CRASH = 4


LAST_STAGES = {"likely-races": Stage.LIKELY_RACE, "races": Stage.READ_RACE, ALL: Stage.CRASH}  # by scope
LEFT_OUT = {
    "likely-races": "the less likely races, lost messages, duplicates and crashes",
    "races": "lost messages, duplicates and crashes",
}


def describe_limits(recorded: Recorded) -> list[str]:
    """Return a clause for each way in which a run was asked to test less than all."""
    limits = []
    if recorded.scope != ALL:
        limits.append(f"the scope {recorded.scope} leaves out {LEFT_OUT.get(recorded.scope, 'some faults')}")
    if recorded.shard:
        rest = format_count(recorded.elsewhere, "request or pair", "requests and pairs")
        limits.append(f"shard {recorded.shard} leaves {rest} to the other shards")
    return limits


def list_options(recorded: Recorded) -> list[str]:
    """Return the options that select the same trials again."""
    options = []
    if recorded.scope != ALL:
        options += ["--scope", recorded.scope]
    if recorded.shard:
        options += ["--shard", recorded.shard]
    return options


def explain_empty_shard(log: TrialLog) -> Reason | None:
    """Return why a run has no verdict if all that can be tested has fallen to other shards."""
    recorded = log.recorded
    if recorded is None or not recorded.elsewhere or log.scenarios or any(group.problem for group in recorded.groups):
        return None
    return Reason("not-tested", f"no request or pair falls to shard {recorded.shard}", hint="use fewer shards")
