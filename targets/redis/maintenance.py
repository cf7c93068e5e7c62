"""The maintenance action of Redis: rewriting the file from which a server restarts."""

from __future__ import annotations

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.redis import topology


async def rewrite_data_file(access: Access) -> None:
    """Rewrite the append-only file, or else save a snapshot. A server that saves nothing must not get a file to restart from."""
    if (await topology.read_info(access, "persistence")).get("aof_enabled") == "1":
        await topology.ask(access, "BGREWRITEAOF")
    elif (await topology.ask(access, "CONFIG", "GET", "save"))[1]:
        await topology.ask(access, "BGSAVE")
    else:
        raise Definite("this server keeps no data on disk")
