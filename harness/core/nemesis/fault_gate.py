"""The gate before every fault: `judge_faults` alone decides what may be injected, and a nemesis worker needs its result.

    the cluster does not support the fault                  it is left out
    it could destroy existing data, and Splitbrain chose it  it is withheld
    it could destroy existing data, and the user named it    it is injected, after a warning
    it reaches a server of a running system                  it is withheld, unless the user has named or allowed it
    otherwise                                                it is injected

For example, a Redis has keys and no append-only file, so its survey says that the end of a process endangers them. `rolling` declares that
consequence. A mix therefore never draws it, and `--nemesis rolling` prints a warning.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any, NamedTuple

from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis.fault import Fault, load_fault_class
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.settings.defaults import ALLOW_FAULTS
from splitbrain.harness.core.settings.registry import list_registered

NOT_ALLOWED = f"on a running system it needs your consent: {ALLOW_FAULTS} NAME"


class Clearance(NamedTuple):
    """The gate's decision. Each fault is in exactly one of the first three fields.

    permitted    name -> a fault that may be injected
    unsupported  name -> why it cannot be injected here
    withheld     name -> what it could destroy, or NOT_ALLOWED
    dangerous    the same, for those that are permitted only because the user has named them
    named        the faults that the user has asked for by name
    lacking      an effect that only some parameters need -> why the cluster does not have it
    harmful      the same -> what it could destroy
    only_named   those that are permitted only because the user has named them, although they endanger no data
    """

    permitted: Mapping[str, Fault]
    unsupported: Mapping[str, str]
    withheld: Mapping[str, str]
    dangerous: Mapping[str, str]
    named: frozenset[str]
    lacking: Mapping[str, str]
    harmful: Mapping[str, str]
    only_named: frozenset[str] = frozenset()

    def explain_refusal(self, name: str, params: Mapping[str, Any] | None = None) -> str:
        """Return why a fault must not be injected, at all or with these parameters; "" if it may."""
        if name in self.permitted:
            return self._explain_refused_needs(name, params) if params else ""
        if name in self.withheld:
            why = self.withheld[name]
            return why if why == NOT_ALLOWED else f"left out to protect existing data: {why}"
        return self.unsupported.get(name, "it is not one of this run's faults")

    def _explain_refused_needs(self, name: str, params: Mapping[str, Any]) -> str:
        """Return why a fault must not do what its parameters add, as `rolling` deletes pods with by = "delete"."""
        for effect in self.permitted[name].needs(params):
            if effect in self.lacking:
                return f"it needs {effect}, but {self.lacking[effect]}"
            if effect in self.harmful and name not in self.named:
                return f"it needs {effect}, which is left out to protect existing data: {self.harmful[effect]}"
        return ""


def judge_faults(
    faults: Mapping[str, Fault],
    hazards: Hazards,
    named: Collection[str] = (),
    unsupported: Mapping[str, str] = {},
    lacking: Mapping[str, str] = {},
) -> Clearance:
    """Decide which of these faults may be injected. The last three arguments are as in `Clearance`."""
    permitted, withheld, dangerous, harmful, only_named = {}, {}, {}, {}, set()
    for name, fault in faults.items():
        if name in unsupported:
            continue
        harm, is_unallowed = _explain_harm(fault, hazards, faults), _lacks_consent(fault, hazards)
        if name in named or not (harm or is_unallowed):
            permitted[name] = fault
            if harm:
                dangerous[name] = harm
            elif is_unallowed:
                only_named.add(name)
        elif harm:
            withheld[name] = harmful[fault.effect] = harm
        else:
            withheld[name] = NOT_ALLOWED
    return Clearance(permitted, unsupported, withheld, dangerous, frozenset(named), lacking, harmful, frozenset(only_named))


def load_faults(own: Iterable[str] = ()) -> dict[str, Fault]:
    """Return name -> a new instance, for each registered fault and each of the user's files."""
    instances = [load_fault_class(name)() for name in dict.fromkeys([*list_registered("faults"), *own])]
    return {fault.name: fault for fault in instances}


def format_warnings(dangerous: Mapping[str, str]) -> list[str]:
    """Return the warning for each dangerous fault."""
    return [f"{name} could destroy existing data: {harm}" for name, harm in dangerous.items()]


def _explain_harm(fault: Fault, hazards: Hazards, faults: Mapping[str, Fault]) -> str:
    """Return what a fault could destroy, or "" if it is harmless."""
    if not hazards:
        return ""
    if fault.name in hazards.by_fault:
        return hazards.by_fault[fault.name]
    consequences = _read_consequences(fault)
    if Consequence.UNKNOWN in consequences:
        return "its consequences are unknown"
    for consequence in consequences:
        if consequence in hazards.by_consequence:
            return hazards.by_consequence[consequence]
    if hazards.no_restart and Consequence.ENDS_PROCESS in consequences:
        return hazards.no_restart
    if fault.name in hazards.suggested:
        return ""
    # A survey that names `kill` cannot know each fault that does at least as much, such as `rolling` or one of the user's.
    for name, harm in hazards.by_fault.items():
        theirs = set(_read_consequences(faults[name])) if name in faults else set()
        if theirs and theirs.issubset(consequences):
            return harm
    return ""


def _lacks_consent(fault: Fault, hazards: Hazards) -> bool:
    """Return whether a fault would reach a running system, and the user has not allowed that."""
    if not hazards.needs_consent or fault.name in hazards.allowed:
        return False
    return any(each in hazards.needs_consent for each in _read_consequences(fault))


def _read_consequences(fault: Fault) -> list[Consequence]:
    """Return a fault's consequences. Raise UsageError for a mistake in them, which must not make the fault look harmless."""
    try:
        return [Consequence(each) for each in fault.consequences]
    except (TypeError, ValueError):
        message = f"the fault {fault.name} has the invalid `consequences` {fault.consequences!r}"
        raise UsageError(message, way_out=f"give a tuple with any of: {', '.join(Consequence)}") from None
