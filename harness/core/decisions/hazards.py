"""Derives from a survey what faults could destroy in a running system. Where nothing can tell, the system is assumed to hold data."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

import msgspec

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.containers import Container, Survey
from splitbrain.harness.core.protocols.target import Target

CRASH_CONSEQUENCES = (Consequence.ENDS_PROCESS, Consequence.DROPS_UNSYNCED)
# These endanger any data, unless a survey rules them out.
GENERAL_HAZARDS: dict[str, str] = {
    Consequence.DAMAGES_FILES: "it damages data on disk",
    Consequence.REPLACES_NODE: "the new node may not have the old one's data",
    Consequence.SKEWS_CLOCK: "data with an expiry time may expire early",
}


class Hazards(msgspec.Struct, frozen=True):
    """What faults could destroy in one running system. It is false if there is nothing to protect, as on nodes that a run starts.

    by_consequence  consequence -> the harm that it could do
    by_fault        name of a fault -> the same, from a survey's `losing`
    suggested       the faults that this survey suggests; they are not dangerous merely because they resemble one in `by_fault`
    no_restart      why a container would not come back, or only without its data
    needs_consent   a fault with one of these consequences must be named, or be among the `allowed`, even if it endangers no data
    allowed         the faults that the user lets Splitbrain choose, as long as they endanger no data
    """

    by_consequence: dict[str, str] = {}
    by_fault: dict[str, str] = {}
    suggested: tuple[str, ...] = ()
    no_restart: str = ""
    needs_consent: tuple[str, ...] = ()
    allowed: tuple[str, ...] = ()

    def __bool__(self) -> bool:
        return bool(self.by_consequence or self.by_fault or self.no_restart)

    def add_containers(self, containers: Iterable[Container]) -> Hazards:
        """Return a copy that knows which of these containers would not survive a restart, and what else may restart them."""
        containers = list(containers)
        no_restart = "; ".join(each.no_restart for each in containers if each.no_restart)
        by_consequence = dict(self.by_consequence)
        for container in containers:
            harm = self.by_consequence.get(Consequence.ENDS_PROCESS) or self.by_fault.get("kill") or container.no_restart
            if why := _explain_restart_by_watcher(container, harm):
                by_consequence.setdefault(Consequence.ISOLATES_NODE, why)
        return msgspec.structs.replace(self, by_consequence=by_consequence, no_restart=no_restart)

    def add_entry_point(self) -> Hazards:
        """Return a copy for a run with --via. Its clients are cut off at the proxies, which also serve others and may start a failover."""
        by_consequence = dict(self.by_consequence)
        if (why := by_consequence.get(Consequence.ISOLATES_NODE)) is not None:
            by_consequence.setdefault(Consequence.CUTS_CLIENTS, why)
        return msgspec.structs.replace(self, by_consequence=by_consequence, needs_consent=(*self.needs_consent, Consequence.CUTS_CLIENTS))

    def require_consent(self, allowed: Iterable[str]) -> Hazards:
        """Return a copy for a running system, whose servers get no fault unasked. Cutting off the run's own clients reaches none."""
        reaching = tuple(each for each in Consequence if each != Consequence.CUTS_CLIENTS)
        return msgspec.structs.replace(self, needs_consent=reaching, allowed=tuple(allowed))


def _explain_restart_by_watcher(container: Container, harm: str) -> str:
    """Return how a pause or a partition could lead to the harm of a restart, or "". A watcher on the host cannot be seen."""
    if not harm or not (container.health_watcher or container.health):
        return ""
    return f"{container.health_watcher or 'a watcher on the host'} may restart {container.name} once it seems unhealthy, and {harm}"


def assume_data(why: str) -> Hazards:
    """Return the hazards of a system that nothing can inspect. Its data may be only in memory."""
    return Hazards(GENERAL_HAZARDS | dict.fromkeys(CRASH_CONSEQUENCES, f"{why}, so it may hold data that a restart loses"))


def assume_worst(why: str) -> Hazards:
    """Return the hazards of a system whose survey was incomplete. That survey might have warned of a failover too."""
    return Hazards(GENERAL_HAZARDS | dict.fromkeys((*CRASH_CONSEQUENCES, Consequence.ISOLATES_NODE), f"{why}, so its data is unknown"))


def assess_survey(target: type[Target], survey: Survey | None) -> Hazards:
    """Return the hazards that a target's survey shows. `survey` is None if it failed. Raise UsageError for an unknown consequence."""
    if target.survey is Target.survey:
        return assume_data(f"the target {target.name} has no `survey`")
    if survey is None:
        return assume_worst("the preflight check failed")
    _check_survey(target.name, survey)
    harms: dict[str, str] = {}
    if survey.holds or survey.losing or any(survey.endangered_by.values()):
        harms |= GENERAL_HAZARDS
    harms = {consequence: harm for consequence, harm in {**harms, **survey.endangered_by}.items() if harm}
    if survey.trouble:  # without a primary, for example, a survey cannot count the data
        harms = assume_worst("the system is unhealthy").by_consequence | harms
    by_fault = {name: harm or "the target's survey says so" for name, harm in survey.losing.items()}
    return Hazards(harms, by_fault, tuple(survey.faults))


def _check_survey(target: str, survey: Survey) -> None:
    """Raise UsageError for a mistake in what a survey says is endangered."""
    if not isinstance(survey.endangered_by, Mapping) or not isinstance(survey.losing, Mapping):
        message = f"the `survey` method of {target} must give `endangered_by` and `losing` as dictionaries"
        raise UsageError(message, way_out='endangered_by={sb.Consequence.ENDS_PROCESS: "what would be lost"}')
    if unknown := [each for each in survey.endangered_by if each not in tuple(Consequence)]:
        message = f"the `survey` method of {target} names the unknown consequence {unknown[0]!r}"
        raise UsageError(message, way_out=f"use one of: {', '.join(Consequence)}")


def merge_hazards(parts: Iterable[Hazards]) -> Hazards:
    """Return the hazards of a fault that may hit any of several systems."""
    merged = Hazards()
    for part in parts:
        no_restart = merged.no_restart or part.no_restart
        merged = Hazards(part.by_consequence | merged.by_consequence, part.by_fault | merged.by_fault, no_restart=no_restart)
    return merged
