"""The consistency mode in which Consul gives stale reads. A run names the mode in every request."""

from __future__ import annotations

from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.verdicts.fixes import Risk

STALE_MODE = Risk(
    ("replica-read",),
    "reads use the stale mode, so a server answers from its own state, which may lag behind",
    "Have clients read with ?consistent",
    ("reads=consistent",),
    cost="each read waits for a majority of the servers, and fails while there is no leader",
)


async def read_client_risks(access: Access) -> list[Risk]:
    """Return the risk in how clients read, if there is one."""
    return [STALE_MODE] if access.options["reads"] == "stale" else []
