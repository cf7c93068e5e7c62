"""What a cluster must be created with for crashes at points, and which of their faults a target promises to survive."""

from __future__ import annotations

from collections.abc import Iterable

from splitbrain.harness.core.nemesis.fault import load_fault_class
from splitbrain.harness.core.protocols.points import DETAILS, FILE_CALLS, UNTRACED, list_point_effects
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.store.crashes import FAULTS


def list_crash_effects(faults: Iterable[str]) -> frozenset[str]:
    """Return the effects that these keys of FAULTS need. The calls are always recorded, since they tell a point from similar ones."""
    effects = {"process", *list_point_effects((*FILE_CALLS, UNTRACED, DETAILS), record=True)}
    for kind, params, _ in (FAULTS[name] for name in faults):
        fault = load_fault_class(kind)()
        effects |= {fault.effect, *fault.needs({**fault.params, **params})}
    return frozenset(effects)


def get_effect(fault: str) -> str:
    """Return the effect that a key of FAULTS injects."""
    return str(find("faults", FAULTS[fault].kind).effect)


def explain_unpromised(fault: str, target: Target) -> str:
    """Return why the target need not survive a key of FAULTS, or "" if it must."""
    return target.unpromised().get(get_effect(fault), "")
