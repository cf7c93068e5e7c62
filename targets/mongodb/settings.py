"""Reads the parameters that `setParameter` can have changed in a running MongoDB."""

from __future__ import annotations

import re

from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.mongodb import topology

# The server tunes the first itself, takes the second from its host's name, and stores the others with its data.
NO_SETTINGS = re.compile(r".*Concurrent(Read|Write)Transactions|saslHostName|featureCompatibilityVersion|featureFlag.*")


async def read_settings(access: Access) -> dict[str, str]:
    """Return the node's parameters, apart from those that differ between equal projects."""
    async with topology.connect(access) as connection:
        if (await connection.ask("admin", {"isMaster": 1})).get("arbiterOnly"):  # it has no users, so nobody can log in to change any
            return {}
        reply = await connection.ask("admin", {"getParameter": "*"})
    parameters = {name: value for name, value in reply.items() if not name.startswith("$") and name != "operationTime"}
    return {name: str(value) for name, value in parameters.items() if not NO_SETTINGS.fullmatch(name)}
