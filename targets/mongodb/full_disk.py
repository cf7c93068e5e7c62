"""Makes MongoDB's data files grow. Its journal is preallocated in files of 100 MB, and a checkpoint comes only once a minute."""

from __future__ import annotations

import secrets

from splitbrain.harness.core.protocols.full_disk import BALLAST_BYTES
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.mongodb import collection, topology
from splitbrain.targets.mongodb.connection import ask_if_allowed


async def write_ballast(access: Access) -> None:
    """Insert a large document, which cannot be compressed, and force a checkpoint if this user may."""
    database, name = collection.locate(access.options, access.site.run_id)
    document = {"_id": f"ballast-{secrets.token_hex(8)}", "ballast": secrets.token_bytes(BALLAST_BYTES)}
    async with topology.connect(access) as connection:
        # The default write concern would wait for the other members, whose disks are not in question.
        await connection.ask(database, {"insert": name, "documents": [document], "writeConcern": {"w": 1}})
        await ask_if_allowed(connection, {"fsync": 1})
