"""Chooses the mechanism for degrading links on this machine, in order of preference, and reports why the others do not work.

Kernels, programs and capabilities differ between machines. A run must know at its start what it can do, and its report must say how.
Mechanisms are tried out in a separate network namespace before any node is touched.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from ..links.other_harnesses import OtherHarnesses
from ..network.nft import AddressPair
from ..network.packet_sockets import packet_socket
from ..undo.ledger import Ledger
from . import netem_preflight, tc_intercept
from .netem import Netem
from .netem_fallback import NetemWithFallback
from .nft_intercept import NftInterceptor
from .shapes import Shapes, ShapingMechanism
from .userspace import UserspaceShaper

PERMISSION_HINT = "give the agent CAP_NET_RAW and CAP_NET_ADMIN"
KINDS = ("delay", "loss", "duplicate", "reorder", "corrupt", "rate")
SHAPE_EFFECTS = tuple(f"shape:{kind}" for kind in KINDS)
HOLD_EFFECT = "shape:hold"  # only on a bridge, where one forwarder has all links


def choose_shapes(
    run: str, lease_s: float, ledger: Ledger, has_bridge_table: bool, blocked_by_us: Callable[[], set[AddressPair]]
) -> tuple[Shapes | None, dict[str, dict[str, Any]]]:
    """Return (the manager of degraded links, or None if no mechanism works; effect -> mechanism).

    `has_bridge_table` says that nft works on the bridge. `blocked_by_us` returns the address pairs that this run currently blocks.
    """
    netem_error = netem_preflight.netem_unavailable_reason(Netem("try", Ledger()))
    fallback, why, hint = _userspace(run, lease_s, ledger, has_bridge_table)
    hold = {HOLD_EFFECT: {"name": fallback.mechanism, "works": True} if fallback else {"works": False, "why": why, "mend": hint}}
    backend: ShapingMechanism
    if not netem_error:
        backend, mechanism = NetemWithFallback(Netem(run, ledger), fallback, why), netem_mechanism(Netem.mechanism, why)
    elif fallback is not None:
        backend, mechanism = fallback, {"name": fallback.mechanism, "works": True, "why": netem_error}
    else:
        return None, for_all_effects({"works": False, "why": f"{netem_error}; {why}", "mend": hint}) | hold
    return Shapes(backend, blocked_by_us, OtherHarnesses(ledger.claims), fallback), for_all_effects(mechanism) | hold


def _userspace(run: str, lease_s: float, ledger: Ledger, has_bridge_table: bool) -> tuple[UserspaceShaper | None, str, str]:
    """Return (the userspace mechanism, "", ""), or (None, why it is unavailable, a hint)."""
    if socket_error := packet_socket_error():
        return None, socket_error, PERMISSION_HINT
    if not has_bridge_table and (tc_error := tc_intercept.tc_unavailable_reason()):
        return None, tc_error, "install nftables, or use a kernel with netem"
    return UserspaceShaper(NftInterceptor(run, lease_s, ledger) if has_bridge_table else tc_intercept.TcInterceptor(run, ledger)), "", ""


def netem_mechanism(name: str, no_fallback_reason: str) -> dict[str, Any]:
    """Describe a working netem for the `open` command. `no_fallback_reason` is "" if there is a fallback."""
    return {
        "name": name,
        "works": True,
        **({"why": f"there is no fallback for settings that netem rejects: {no_fallback_reason}"} if no_fallback_reason else {}),
    }


def reset_mechanism() -> dict[str, Any]:
    """Report whether connection resets work. They need only packet sockets on the nodes' ports."""
    why = packet_socket_error()
    return {"works": False, "why": why, "mend": PERMISSION_HINT} if why else {"name": "RST to both ends", "works": True}


def packet_socket_error() -> str:
    """Return why packet sockets cannot be opened, or "" if they can."""
    try:
        packet_socket(listen=False).close()
        packet_socket(listen=True).close()
    except OSError as error:
        return f"packet sockets: {error.strerror or error}"
    return ""


def for_all_effects(mechanism: dict[str, Any]) -> dict[str, dict[str, Any]]:
    """Return a dict that maps each effect on link quality to this mechanism."""
    return dict.fromkeys(SHAPE_EFFECTS, mechanism)
