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
from . import netem_trial, tc_hold
from .netem import Netem
from .netem_first import NetemFirst
from .nft_hold import NftHold
from .shapes import Shapes
from .userspace import Userspace

MEND = "give the agent CAP_NET_RAW and CAP_NET_ADMIN"
KINDS = ("delay", "loss", "duplicate", "reorder", "corrupt", "rate")
SHAPES = tuple(f"shape:{kind}" for kind in KINDS)


def choose_shapes(
    run: str, lease_s: float, ledger: Ledger, bridge_table: bool, cut_now: Callable[[], set[AddressPair]]
) -> tuple[Shapes | None, dict[str, dict[str, Any]]]:
    """Return (the manager, or None if no mechanism works; effect -> mechanism). `bridge_table` says that nft works on the bridge."""
    netem_error = netem_trial.why_not(Netem("try", Ledger()))
    fallback, why, hint = _userspace(run, lease_s, ledger, bridge_table)
    if not netem_error:
        return Shapes(NetemFirst(Netem(run, ledger), fallback, why), cut_now, OtherHarnesses(ledger.claims)), every(
            netem_mechanism(Netem.mechanism, why)
        )
    if fallback is None:
        return None, every({"works": False, "why": f"{netem_error}; {why}", "mend": hint})
    return Shapes(fallback, cut_now, OtherHarnesses(ledger.claims)), every({"name": fallback.mechanism, "works": True, "why": netem_error})


def _userspace(run: str, lease_s: float, ledger: Ledger, bridge_table: bool) -> tuple[Userspace | None, str, str]:
    """Return (the userspace mechanism, "", ""), or (None, why it is unavailable, a hint)."""
    if socket_error := no_socket():
        return None, socket_error, MEND
    if not bridge_table and (tc_error := tc_hold.why_not()):
        return None, tc_error, "install nftables, or a kernel with netem"
    return Userspace(NftHold(run, lease_s, ledger) if bridge_table else tc_hold.TcHold(run, ledger)), "", ""


def netem_mechanism(name: str, no_second: str) -> dict[str, Any]:
    """Describe a working netem for the `open` command. `no_second` is the reason why there is no fallback, or ""."""
    return {"name": name, "works": True, **({"why": f"what it refuses cannot be made: {no_second}"} if no_second else {})}


def reset_mechanism() -> dict[str, Any]:
    """Report whether connection resets work. They need only packet sockets on the nodes' ports."""
    why = no_socket()
    return {"works": False, "why": why, "mend": MEND} if why else {"name": "RST to both ends", "works": True}


def no_socket() -> str:
    """Return why packet sockets cannot be opened, or "" if they can."""
    try:
        packet_socket(listen=False).close()
        packet_socket(listen=True).close()
    except OSError as error:
        return f"packet sockets: {error.strerror or error}"
    return ""


def every(found: dict[str, Any]) -> dict[str, dict[str, Any]]:
    """Return a dict that maps each effect on link quality to this mechanism."""
    return dict.fromkeys(SHAPES, found)
