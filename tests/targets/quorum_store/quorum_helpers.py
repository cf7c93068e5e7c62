"""Helpers for tests of the replication patterns of quorum_store."""

import asyncio

import pytest

LWW = {"mode": "lww", "r": 1, "w": 1}


def with_options(**options):
    return pytest.mark.parametrize("lab", [{**LWW, **options}], indirect=True)


async def wait_for_local_value(lab, node, key, want, within_s=10.0):
    """Wait until this node's own data has `want` under the key. Return what it has in the end."""
    client = await lab.client(node, timeout_s=5)
    loop = asyncio.get_running_loop()
    end = loop.time() + within_s
    while True:
        found = (await client.dump()).get(key)
        if found == want or loop.time() > end:
            return found
        await asyncio.sleep(0.05)
