"""The report: lists the offers that differ between databases.

Independent databases do not notice that they differ. Each computes a checksum of every offer's sorted entries in a short Lua script, so
comparing an offer costs 40 bytes, however large it is.

Source: DeCandia et al.: Dynamo, SOSP 2007, section 4.7 (exchange hashes, not data).
"""

from __future__ import annotations

import time
from typing import Any

from splitbrain.targets.quorum_runtime.node import Message, Node

REPORT_TIMEOUT_S = 2.0
CHECKSUM_FUNCTION = """
local function sum(place)
  local entries = redis.call('SMEMBERS', place)
  table.sort(entries)
  return redis.sha1hex(table.concat(entries, '\\n'))
end
"""
ALL_CHECKSUMS_SCRIPT = f"""{CHECKSUM_FUNCTION}
local found = {{}}
for _, place in ipairs(redis.call('KEYS', 'gset/*')) do
  found[#found + 1] = place
  found[#found + 1] = sum(place)
end
return found
"""


async def fetch_checksums(node: Node) -> dict[str, dict[str, str]]:
    """Return database -> offer -> checksum, for the databases that answer."""
    message = {"op": "commands", "commands": [["EVAL", ALL_CHECKSUMS_SCRIPT, 0]]}
    answers = await node.replicas.ask(list(node.replicas.peers), message, time.monotonic() + REPORT_TIMEOUT_S).all()
    by_database = {}
    for name, answer in answers.items():
        flat = answer["replies"][0]  # [key, checksum, key, checksum, ...], where a key is "gset/OFFER"
        by_database[name] = {redis_key.partition("/")[2]: value for redis_key, value in zip(flat[::2], flat[1::2])}
    return by_database


def differing_offers(by_database: dict[str, dict[str, str]]) -> list[str]:
    """Return the offers whose checksums differ between databases, given the result of `fetch_checksums`."""
    offers = sorted({offer for checksums in by_database.values() for offer in checksums})
    return [offer for offer in offers if len({checksums.get(offer) for checksums in by_database.values()}) > 1]


def install(node: Node, settings: dict[str, Any]) -> None:
    """Add the operation report, which returns {"databases": {name: number of offers}, "apart": [offers that differ]}."""

    async def report(message: Message, deadline: float) -> dict[str, Any]:
        by_database = await fetch_checksums(node)
        return {
            "databases": {name: len(by_database.get(name, {})) for name in node.replicas.peers if name in by_database},
            "apart": differing_offers(by_database),
        }

    node.client_ops["report"] = report
