"""Makes Redis write to its disk, and tells whether that has failed."""

from __future__ import annotations

import asyncio

from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.redis import topology
from splitbrain.targets.redis.maintenance import rewrite_data_file

POLL_S = 0.05


async def rewrite_log(access: Access) -> None:
    """Rewrite the append-only file, as any server does once it has grown. Only after that can a full disk leave a gap in it."""
    if not await _has_log(access):
        return
    await _await_log_rewrite(access)
    await rewrite_data_file(access)
    await _await_log_rewrite(access)


async def write_to_disk(access: Access) -> str:
    """Return what the server could not write, or "". An append-only file grows with the load, but a snapshot may be minutes away."""
    info = await topology.read_info(access, "persistence")
    if info.get("aof_enabled") == "1":
        return "aof_last_write_status is err" if info.get("aof_last_write_status") == "err" else ""
    await _save_snapshot(access)
    return "rdb_last_bgsave_status is err" if await _has_snapshot_failed(access) else ""


async def repeat_snapshot(access: Access) -> None:
    """Save again after a failed snapshot. Redis refuses writes until one succeeds, and itself repeats only those that were due."""
    if await _has_snapshot_failed(access):
        await _save_snapshot(access)


async def save_unlogged_data(access: Access) -> None:
    """Save a snapshot, unless an append-only file has the data. A rewrite of that file would repair it."""
    if not await _has_log(access):
        await _save_snapshot(access)


async def _has_log(access: Access) -> bool:
    return (await topology.read_info(access, "persistence")).get("aof_enabled") == "1"


async def _await_log_rewrite(access: Access) -> None:
    while True:
        info = await topology.read_info(access, "persistence")
        if "1" not in (info.get("aof_rewrite_scheduled"), info.get("aof_rewrite_in_progress")):
            return
        await asyncio.sleep(POLL_S)


async def _save_snapshot(access: Access) -> None:
    await _await_snapshot(access)
    await rewrite_data_file(access)
    await _await_snapshot(access)


async def _await_snapshot(access: Access) -> None:
    while (await topology.read_info(access, "persistence")).get("rdb_bgsave_in_progress") == "1":
        await asyncio.sleep(POLL_S)


async def _has_snapshot_failed(access: Access) -> bool:
    return (await topology.read_info(access, "persistence")).get("rdb_last_bgsave_status") == "err"
