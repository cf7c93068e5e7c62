"""Makes etcd's database file grow. Its log is preallocated in files of 64 MB, so that alone would need no space for a long time."""

from __future__ import annotations

import contextlib

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.full_disk import BALLAST_BYTES
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.etcd.client import EtcdClient, encode_key
from splitbrain.targets.etcd.quota import is_nearly_full


async def write_ballast(access: Access) -> None:
    """Write a large value, and delete it. Its revision keeps the space, but no read of the run's keys returns it."""
    key = f"{access.site.run_id}-ballast"
    with contextlib.closing(EtcdClient(access)) as client:
        await client.open()
        if is_nearly_full(await client.read_quota(), await client.status()):  # the quota's alarm would be the run's doing
            raise Definite("its database is close to its quota")
        await client.write(key, "x" * BALLAST_BYTES)
        await client.call("kv/deleterange", {"key": encode_key(key)})
