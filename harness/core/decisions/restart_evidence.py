"""What is known about whether a running project returns whole from a fault. Without evidence, Splitbrain does not choose that fault."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol, runtime_checkable

import msgspec

from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.util.formatting import format_name_list

NOT_TRIED = "no restart was tried on a copy"
NEVER_TRIED = "nothing shows that a server starts again after that"
ServerSettings = Mapping[str, str | None]  # name -> its value, or a digest of that; None if it is known to outlast a restart
Settings = Mapping[str, ServerSettings | None]  # by container; None if its server does not tell this user


@runtime_checkable
class HasVolatileSettings(Protocol):
    """A target whose servers can have other settings than they would start with."""

    async def read_volatile_settings(self, access: Access) -> ServerSettings:
        """Return those that a restart may change, without any that differ between two starts of one project. Raise if that is denied."""
        ...


class RestartEvidence(msgspec.Struct, frozen=True):
    """Each reason is a clause, and "" if nothing speaks against such faults.

    against_restart  why a container may not return whole once its process has ended
    against_absence  why another container may not outlast a node that is cut off, paused or slow
    settings         those that the servers have after a restart, as a copy has shown
    pending          the consequences for which a run would first try a copy, which `look` does not
    way_out          what to do instead of naming a kill, if that would be refused too
    """

    against_restart: str = NOT_TRIED
    against_absence: str = ""
    settings: Settings = {}
    pending: tuple[Consequence, ...] = ()
    way_out: str = ""

    def list_doubts(self, present: Settings) -> dict[str, str]:
        """Return consequence of a fault -> why the project may not return from it, given the settings that its servers have now."""
        against_restart = self.against_restart or self.explain_lost_settings(present)
        doubts: dict[str, str] = {
            Consequence.ENDS_PROCESS: against_restart,
            Consequence.ISOLATES_NODE: self.against_absence,
            Consequence.UNKNOWN: against_restart or self.against_absence,
            Consequence.DAMAGES_FILES: NEVER_TRIED,
            Consequence.REPLACES_NODE: NEVER_TRIED,
        }
        return {consequence: why for consequence, why in doubts.items() if why}

    def explain_lost_settings(self, present: Settings) -> str:
        """Return which of the present settings a restart would change, or ""."""
        for container, restarted in self.settings.items():
            if restarted == {} and container not in present:  # a run's own survey leaves out helper systems
                continue
            own = present.get(container)
            if own is None or restarted is None:
                return f"this user cannot read the settings of {container}, and a restart may undo some"
            lasting = {name for name, value in own.items() if value is None}
            if changed := sorted(name for name in {*own, *restarted} - lasting if own.get(name) != restarted.get(name)):
                return f"a restart would change settings of {container}, as it has on a copy: {format_name_list(changed)}"
        return ""
