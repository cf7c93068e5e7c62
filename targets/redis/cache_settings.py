"""The settings with which the owner of a Redis says that any write may be lost. Defaults and weaker syncing say nothing."""

from __future__ import annotations

import re
from collections.abc import Sequence

from splitbrain.targets.redis.memory import Memory
from splitbrain.targets.redis.reach import ServerFacts


def describe_cache_settings(servers: Sequence[ServerFacts]) -> str:
    """Return the settings that only a cache has, or "" if some server has none."""
    settings = [_find_cache_setting(server) for server in servers]
    return " or ".join(sorted(set(settings))) if all(settings) else ""


def _find_cache_setting(server: ServerFacts) -> str:
    if is_persistence_switched_off(server):
        return 'save ""'
    memory = Memory.from_info(server.info)
    return f"maxmemory-policy {memory.policy}" if memory.evicts_any_key else ""


def is_persistence_switched_off(server: ServerFacts) -> bool:
    """Return whether the owner has turned snapshots off, and there is no append-only file."""
    if server.info.get("aof_enabled") != "0" or (server.config or {}).get("save") != "":
        return False
    return not _has_old_defaults(server)


def _has_old_defaults(server: ServerFacts) -> bool:
    """Before 6.2, any argument or configuration file cleared the default snapshots, so their absence shows no intent."""
    version = tuple(map(int, re.findall(r"\d+", server.info.get("redis_version", ""))))
    return version < (6, 2)
