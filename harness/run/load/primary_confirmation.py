"""Asks the failover manager, while a row settles, whether it keeps the primary. Its word ends the wait for a late failover.

A manager that cannot be asked, or that does not confirm the primary, changes nothing: the row then waits for the whole failover time.
"""

from __future__ import annotations

import asyncio
import logging

from splitbrain.harness.core.decisions.node_roles import make_target_site
from splitbrain.harness.core.errors import summarize_error
from splitbrain.harness.core.events.primaries import PrimaryConfirmed
from splitbrain.harness.core.protocols.failover_managers import HasFailoverManager
from splitbrain.harness.core.util import clock
from splitbrain.harness.run.load.phases import Phases
from splitbrain.harness.run.load.system_state import SystemState
from splitbrain.harness.store.events import EventLog

log = logging.getLogger(__name__)
TICK_S, RETRY_S = 0.1, 0.5


async def watch_confirmation(system: SystemState, phases: Phases, events: EventLog) -> None:
    """Ask until the manager confirms the primary, or the settling is over."""
    target = system.running.target
    if not isinstance(target, HasFailoverManager):
        return
    while not phases.has_reached("settle"):  # until then, a node that starts may still bring its own idea of who leads
        await asyncio.sleep(TICK_S)
    while phases.current == "settle" and system.is_failover_pending():
        if primary := await _find_confirmed_primary(target, system):
            system.pending_failovers.rule_out()
            events.emit(PrimaryConfirmed(primary))
            return
        await asyncio.sleep(RETRY_S)


async def _find_confirmed_primary(target: HasFailoverManager, system: SystemState) -> str:
    """Return the only primary if the manager confirms it, and it has kept its claim meanwhile. Otherwise return ""."""
    claims = system.primaries.claims.get_ranks()
    if len(claims) != 1 or system.active_faults.faults:
        return ""
    (primary,) = claims
    try:
        async with asyncio.timeout(system.failover_s):
            manager = await target.inspect_failover_manager(make_target_site(system.running.cluster))
            calm_s = clock.monotonic() - system.pending_failovers.last_lifted_at
            is_confirmed = manager is not None and await manager.confirm_primary(primary, calm_s)
    except Exception as error:  # the manager's replies may have any form while its system is broken
        log.info("failover manager: %s", summarize_error(error))
        return ""
    return primary if is_confirmed and system.primaries.claims.get_ranks() == claims else ""
