"""The settings with which Redis does harm in ways that no run provokes: eviction, and Sentinels that wait for name lookups.

https://redis.io/docs/latest/develop/reference/eviction/
https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#ip-addresses-and-dns-names
"""

from __future__ import annotations

import ipaddress

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.optional import SiteDefaults, with_defaults
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.verdicts.fixes import Risk
from splitbrain.targets.database import serving_nodes
from splitbrain.targets.memory_limit import MIB, MemoryBudget
from splitbrain.targets.redis import topology
from splitbrain.targets.redis.cache_settings import is_persistence_switched_off
from splitbrain.targets.redis.memory import Memory
from splitbrain.targets.redis.reach import read_facts

SLOW_LOOKUP = (
    "waits for the host's resolver whenever that container is down. A slow answer can prevent the failover, "
    "which a copy cannot show: its lookups fail at once"
)
USE_ADDRESSES = "Give each server a fixed ipv4_address, monitor the primary by that, and set resolve-hostnames no"
ADDRESSES_COST = "the network needs a fixed subnet, and adding one stops all services on it"
NAMED_PRIMARY = Risk((), f"Sentinel knows the primary by name, so it {SLOW_LOOKUP}", USE_ADDRESSES, cost=ADDRESSES_COST)
PERHAPS_NAMED_PRIMARY = Risk(
    (), f"resolve-hostnames is yes, so a Sentinel that was given the primary's name {SLOW_LOOKUP}", USE_ADDRESSES, cost=ADDRESSES_COST
)


async def read_standing_risks(access: Access) -> list[Risk]:
    """Return the standing risks of a node's server and of its Sentinel."""
    risks = []
    if access.node in serving_nodes(access.site):
        risks += await _read_eviction_risks(access)
    if access.node in topology.sentinel_nodes(access.site, access.options):
        risks += await _read_lookup_risks(access)
    return risks


async def read_memory_budget(access: Access) -> MemoryBudget | None:
    """Return the server's maxmemory, or None if it is an imitation of Redis that does not tell."""
    info = await topology.read_info(access, "memory")
    if "maxmemory" not in info:
        return None
    return MemoryBudget("maxmemory", int(info["maxmemory"]), "at maxmemory, writes are refused or keys evicted, as maxmemory-policy says")


async def _read_eviction_risks(access: Access) -> list[Risk]:
    info = topology.parse_info(await topology.ask(access, "INFO"))
    memory = Memory.from_info(info)
    if not memory.evicts_any_key:
        return []
    # Eviction is the purpose of a cache.
    if is_persistence_switched_off(await read_facts(access, info)):
        return []
    says = f"maxmemory-policy is {memory.policy}, so at {memory.limit / MIB:.0f} MiB (maxmemory) Redis deletes acknowledged writes"
    return [Risk((), says, "Unless it is a cache, set maxmemory-policy noeviction", cost="writes are refused at that limit")]


async def _read_lookup_risks(access: Access) -> list[Risk]:
    # Elsewhere the Sentinels have their real resolver, so the failures show its effect.
    if not with_defaults(access.site, SiteDefaults).is_copy:
        return []
    if await _read_sentinel_setting(access, "resolve-hostnames") != "yes":
        return []
    # Without this setting, a Sentinel keeps the name that it was given, but shows only addresses, even in its rewritten file.
    if await _read_sentinel_setting(access, "announce-hostnames") != "yes":
        return [PERHAPS_NAMED_PRIMARY]
    primary = await topology.read_monitored_primary(access.site, access.options, access.node)
    if primary is None or _is_address(primary["ip"]):
        return []
    return [NAMED_PRIMARY]


async def _read_sentinel_setting(access: Access, name: str) -> str:
    """Return a Sentinel's setting, or "" if it does not tell. Before Redis 6.2, it has neither this command nor host names."""
    try:
        reply = await topology.ask(access, "SENTINEL", "CONFIG", "GET", name, sentinel=True)
    except Definite:
        return ""
    return str(reply[1]) if reply else ""


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
