"""The rule for a run with one set on each shard: final reads of the other shards say nothing about one that did not answer.

One final read of each set is enough, because the clients of all nodes are routed to the same shard.
"""

from __future__ import annotations

from collections.abc import Hashable

from splitbrain.checkers.set_full.operations import show
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.events.load import Shards
from splitbrain.harness.core.verdicts.verdict import Reason


def list_shard_keys(context: CheckContext) -> frozenset[Hashable]:
    """Return the keys in the run's event `shards`."""
    sharding = context.log.first(Shards)
    return frozenset(shard.key for shard in sharding.shards) if sharding else frozenset()


def doubt_unread_shard(key: Hashable) -> Reason:
    """Return why the verdict is unknown if this shard's set has no final read."""
    detail = f"it is unknown whether the set {show(key)} kept its elements"
    return Reason("no-final-read", "one shard answered no final read", detail, "see the logs of that shard's nodes")
