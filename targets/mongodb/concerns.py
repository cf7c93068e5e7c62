"""Finds the read and write concerns that an application gets if it sets neither. Drivers leave both to the server.

https://www.mongodb.com/docs/manual/reference/mongodb-defaults/
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from splitbrain.targets.mongodb.connection import STANDALONE, MongoConnection, ask_if_allowed

WIRE_VERSION_OF_5_0 = 13


class DefaultConcerns(NamedTuple):
    """The values of the options of the same names. Unless `is_confirmed`, they are the manual's, which the owner may have changed."""

    w: str = "1"
    journal: bool = False
    read_concern: str = "local"
    is_confirmed: bool = True


async def read_defaults(server: MongoConnection) -> DefaultConcerns:
    """Ask a standalone server, a member of a replica set or a router."""
    if server.role == STANDALONE:
        return DefaultConcerns()
    reply = await ask_if_allowed(server, {"getDefaultRWConcern": 1})
    level = reply.get("defaultReadConcern", {}).get("level", "local")
    if level == "available":  # it promises no more than local, and transactions refuse it
        level = "local"
    concern = reply.get("defaultWriteConcern")
    if concern is None:
        handshake = await server.ask("admin", {"isMaster": 1})
        if handshake.get("maxWireVersion", 0) < WIRE_VERSION_OF_5_0:  # drivers assume 0 too
            config = (await ask_if_allowed(server, {"replSetGetConfig": 1})).get("config", {})
            concern = config.get("settings", {}).get("getLastErrorDefaults", {})
        else:
            concern = {"w": compute_implicit_w(handshake)}
    return DefaultConcerns(str(concern.get("w", 1)), bool(concern.get("j")), level, is_confirmed=bool(reply))


def compute_implicit_w(handshake: Mapping[str, Any]) -> str:
    """Return the default from MongoDB 5.0: a majority, unless arbiters would make it need every member with data."""
    arbiters = len(handshake.get("arbiters", ()))
    with_data = len(handshake.get("hosts", ())) + len(handshake.get("passives", ()))
    return "1" if arbiters and with_data <= count_majority(handshake) else "majority"


def count_majority(handshake: Mapping[str, Any]) -> int:
    """Return how many of the members that a handshake lists are a majority."""
    return sum(len(handshake.get(kind, ())) for kind in ("hosts", "passives", "arbiters")) // 2 + 1
