"""Works out from a run's events whether the load's way is known to be broken. The run and its check both rely on this."""

from __future__ import annotations

from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.load import Via
from splitbrain.harness.core.events.projects import Booted
from splitbrain.harness.core.records.restarts import Fate


def has_looping_proxy(events: Events) -> bool:
    """Return whether a container on the load's way exits at each start since a boot. That finding explains the clients' failures too."""
    via = events.first(Via)
    if via is None:
        return False
    boots = [event.boot for event in events.select(Booted)]
    looping = {boot.host.containers[name].node for boot in boots for name, absentee in boot.absent.items() if absentee.fate is Fate.LOOPS}
    return not looping.isdisjoint(via.proxies)
