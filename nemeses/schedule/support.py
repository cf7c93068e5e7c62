"""Finds the faults, and the effects of their parameters, that a cluster has no mechanism for."""

from __future__ import annotations

from collections.abc import Mapping

from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.nemesis.fault import Fault

NO_MECHANISM = "this cluster does not support it"
OPTIONAL_EFFECTS = ("delete", "clock:real")  # a fault's other needs say how to create the cluster, and have no mechanism of their own


def find_unsupported_faults(faults: Mapping[str, Fault], mechanisms: Mapping[str, Mechanism] | None) -> dict[str, str]:
    """Return name -> why the cluster cannot inject that fault. Nothing is ruled out while its `mechanisms` are unknown."""
    if mechanisms is None:
        return {}
    # A user's fault may invent an effect, and bring its own mechanism.
    built_in = {fault.effect for fault in faults.values() if fault.__class__.__module__.startswith("splitbrain.nemeses.")}
    known = built_in | mechanisms.keys()
    reasons = {name: _explain_lack(mechanisms.get(fault.effect)) for name, fault in faults.items() if fault.effect in known}
    return {name: why for name, why in reasons.items() if why}


def find_lacking_effects(mechanisms: Mapping[str, Mechanism] | None) -> dict[str, str]:
    """Return each optional effect that the cluster does not have -> why."""
    if mechanisms is None:
        return {}
    return {effect: why for effect in OPTIONAL_EFFECTS if (why := _explain_lack(mechanisms.get(effect)))}


def _explain_lack(mechanism: Mechanism | None) -> str:
    if mechanism is None:
        return NO_MECHANISM
    if mechanism.works:
        return ""
    return "; ".join(filter(None, (mechanism.why or NO_MECHANISM, mechanism.mend)))
