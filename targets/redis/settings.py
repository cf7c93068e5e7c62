"""Reads what CONFIG SET, ACL SETUSER, REPLICAOF and SENTINEL SET can have changed in a running Redis."""

from __future__ import annotations

import re

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.redis.topology import ask, sentinel_nodes

OWN_ADDRESSES = re.compile(r"bind|bind-source-addr|.*-announce-(ip|ipv4|ipv6|client-ipv4|client-ipv6|hostname|human-nodename)")
ROLE_SETTINGS = ("replicaof", "slaveof")
SENTINEL_SETTINGS = ("quorum", "down-after-milliseconds", "failover-timeout", "parallel-syncs")
IMPLIED_FLAG = " sanitize-payload"  # a user gains it by being written to a file and read again


async def read_settings(access: Access) -> dict[str, str]:
    """Return the settings of the node's server and Sentinel, apart from those that differ between equal projects."""
    sentinels = sentinel_nodes(access.site, access.options)
    settings = await read_sentinel(access) if access.node in sentinels else {}
    if access.node.instance is not None and not access.node.instance.serves:
        return settings
    reply = await ask(access, "CONFIG", "GET", "*")
    config = {name: str(value) for name, value in zip(reply[::2], reply[1::2], strict=True) if not OWN_ADDRESSES.fullmatch(name)}
    if sentinels or config.get("cluster-enabled") == "yes":  # each failover changes the roles
        config = {name: value for name, value in config.items() if name not in ROLE_SETTINGS}
    return settings | config | await _read_users(access)


async def read_sentinel(access: Access) -> dict[str, str]:
    """Return the settings that the node's Sentinel has for each primary."""
    replies = await ask(access, "SENTINEL", "MASTERS", sentinel=True)
    primaries = [dict(zip(reply[::2], reply[1::2], strict=True)) for reply in replies]
    return {f"{name} of {primary['name']}": str(primary.get(name)) for primary in primaries for name in SENTINEL_SETTINGS}


async def _read_users(access: Access) -> dict[str, str]:
    try:
        rules = await ask(access, "ACL", "LIST")
    except Definite as error:
        if "unknown command" not in str(error):
            raise
        return {}  # before Redis 6
    return {f"the user {rule.split()[1]}": rule.replace(IMPLIED_FLAG, "") for rule in rules}
