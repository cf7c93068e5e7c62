"""Checks that Linux's netem works, on the loopback interface of a new network namespace, before any node is touched.

Linux may lack netem, tc may be too old for an argument, and a queue may accept parameters but ignore them. So each effect is measured with
the same probe bursts as on the nodes' links. This needs unshare (CAP_SYS_ADMIN), and uses addresses in 127.0.0.0/8 as the ends of links.
"""

from __future__ import annotations

import fcntl
import socket
import struct
from typing import TYPE_CHECKING

from ..network.netns import try_in_new_netns
from ..network.ports import Port
from ..network.probe import ProbePath
from .measure import burst_for, describe_mismatch, measure
from .quality import Quality
from .userspace import DegradedLink

if TYPE_CHECKING:
    from .netem import Netem

LOOPBACK = Port("lo", 1, b"")
SIFFLAGS, UP = 0x8914, 0x1
TRIAL_QUALITIES = (  # each group is tried at once on one port; duplication is separate, because many kernels refuse it beside others
    (
        Quality(delay_ms=30, jitter_ms=5),
        Quality(loss=0.5, correlation=0.5),
        Quality(reorder=0.5, delay_ms=10),
        Quality(corrupt=0.5),
        Quality(rate_kbit=10_000),
    ),
    (Quality(duplicate=0.5),),
)


def netem_unavailable_reason(netem: Netem) -> str:
    """Try out an unused Netem instance in a child process. Return "" if all effects work, otherwise the reason."""
    reason = try_in_new_netns(lambda: _try_effects(netem))
    return reason and f"netem: {reason}"


def _try_effects(netem: Netem) -> str:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        fcntl.ioctl(any_socket, SIFFLAGS, struct.pack("16sh14x", b"lo", UP))  # in a new namespace, the loopback interface is down
    for qualities in TRIAL_QUALITIES:
        paths = {ProbePath(f"127.0.1.{number}", f"127.0.2.{number}", "", ""): quality for number, quality in enumerate(qualities, 1)}
        netem.set_degraded({(path.source, path.destination): DegradedLink(quality, LOOPBACK, LOOPBACK) for path, quality in paths.items()})
        measurements, failed = measure(paths)
        for path, quality in paths.items():
            if why := failed.get(path) or describe_mismatch(quality, burst_for(quality), measurements[path]):
                return why
    return ""
