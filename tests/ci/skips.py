"""Lists the skips that CI accepts: those that no installation would prevent. Any other skip fails, because it would hide a test."""

from __future__ import annotations

import re

ACCEPTED = (
    # cases of a parametrised test that do not apply
    "a map as a value is unusual in EDN",
    "elsewhere the controller has none between nodes",
    "netem needs no process",
    # the kernel
    "this machine is so as it is",
    "this kernel",
    "netem: .*qdisc kind is unknown",
    "no IPv6 here",
    # Debian has one Python
    "no python3.9 here",
    # no package has the module
    "neither Debian nor conda-forge has RediSearch 2",
)


def is_accepted(reason: str) -> bool:
    """Return whether CI may skip a test for this reason."""
    return any(re.search(pattern, reason) for pattern in ACCEPTED)
