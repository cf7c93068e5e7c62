"""Records and describes how long the final reads waited for lagging replicas, and how the wait ended.

"missing from n3" is more serious after half a minute than after a second, so the verdict must say how long it waited.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

IN_SYNC, STANDSTILL, LIMIT = "in-sync", "standstill", "limit"
MIN_REPORTED_WAIT_S = 1.0  # shorter waits are not mentioned
SUGGESTED_WAIT_S = 120.0  # replicas commonly retry once a minute


def get_expired_limit_s(wait: Mapping[str, Any]) -> float | None:
    """Given a FinalWaitResult as a dict, return the time that the wait had if it used that up, else None."""
    return float(min(wait["limit_s"], wait["waited_s"])) if wait and wait["ended"] == LIMIT else None


def has_waited_in_vain(wait: Mapping[str, Any]) -> bool:
    """Return whether nodes still differed when the wait ended, which the short verdict must say."""
    return bool(wait) and wait["ended"] != IN_SYNC


def suggest_full_wait(wait: Mapping[str, Any]) -> str:
    """Return the hint for a wait that gave up early."""
    return f"--final-wait {max(SUGGESTED_WAIT_S, wait['limit_s']):g} waits that long regardless"


def describe_final_wait(wait: Mapping[str, Any]) -> list[str]:
    """Describe the wait, a FinalWaitResult as a dict, for the report. Return [] if there was none, or only a short one."""
    if not wait or (wait["ended"] == IN_SYNC and wait["waited_s"] < MIN_REPORTED_WAIT_S):
        return []
    waited, behind = f"{wait['waited_s']:.1f} s", "; ".join(f"{node}: {why}" for node, why in wait["behind"].items())
    limit = f"{wait['limit_s']:g} s, the limit (--final-wait)"
    if wait["ended"] == STANDSTILL:
        return [f"gave up after {waited}, as the nodes still differed and made no progress; {suggest_full_wait(wait)}"]
    if wait.get("missing"):
        state = "were still arriving" if wait["arriving"] else "had stopped arriving" if wait["arrived"] else "did not arrive"
        return [f"final reads were repeated for {limit}; missing writes {state}"]
    if wait.get("arrived") and wait["ended"] == IN_SYNC:
        return [f"final reads were repeated for {waited}, until all late writes had arrived"]
    if wait["how"] == "reads":
        ending = f"{waited}, until all nodes agreed" if wait["ended"] == IN_SYNC else f"{limit}; nodes still differed"
        return [f"final reads were repeated for {ending}"]
    if wait["ended"] == IN_SYNC:
        return [f"final reads waited {waited} for lagging replicas" + (f" ({behind})" if behind else "")]
    is_cut = wait["waited_s"] < wait["limit_s"]  # two primaries had used up their time
    return [f"final reads began after {waited if is_cut else limit}; still behind: {behind or 'some replicas'}"]
