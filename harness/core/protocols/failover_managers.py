"""What a run asks of a failover manager, such as Patroni or Redis's Sentinels, and the events in which it records the answers.

Only the manager can tell a failover that is overdue from one that its timers delay, or that its settings forbid. So a missing failover is a
finding only if the target has `inspect_failover_manager`.
"""

from __future__ import annotations

from typing import Protocol, runtime_checkable

from splitbrain.harness.core.events.primaries import Diagnosis
from splitbrain.harness.core.protocols.site import Site
from splitbrain.harness.core.verdicts.fixes import Fix

NO_FAILOVER = "no-failover"  # the type of an anomaly, and the mechanism of its fixes
FAILOVER_UNDECIDED = "failover-undecided"  # the code of the doubt whether one should have happened
NO_COORDINATOR = "no-coordinator"  # the mechanism of a cure: the primary cannot do without its coordinators


class FailoverManager(Protocol):
    """A manager whose settings were read while the system was healthy. Its methods change nothing."""

    async def explain_no_failover(self, primary: str) -> Diagnosis:
        """Return why nobody has replaced this node, which is still away."""
        ...

    async def advise_on_demotion(self) -> Fix | None:
        """Return what would have let the primary keep its role while the coordinators are away, or None if that is unknown."""
        ...

    async def confirm_primary(self, primary: str, calm_s: float) -> bool:
        """Return True only if what happens after this call rules out that past faults still cost this node its role.

        The last fault ended `calm_s` ago. The caller limits the time.
        """
        ...


@runtime_checkable
class HasFailoverManager(Protocol):
    """A target that can ask its system's failover manager."""

    async def inspect_failover_manager(self, site: Site) -> FailoverManager | None:
        """Return the manager, or None if there is none that can be asked. Called before the fault, and after the recovery."""
        ...
