"""The settings that a running MongoDB keeps with its data, and that decide when a write is acknowledged."""

from __future__ import annotations

import json
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.original_settings import LiveSetting
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.mongodb import topology
from splitbrain.targets.mongodb.connection import STANDALONE, UNAUTHORIZED, MongoConnection, Refused

JOURNAL_SETTING = "writeConcernMajorityJournalDefault"
REMEDY = "give the copy that too, by running this in mongosh with --set-up: "


async def read_live_settings(access: Access) -> dict[str, LiveSetting]:
    """Return the default concerns that were set, and whether a majority is acknowledged without the journal."""
    if access.node.instance is not None and not access.node.instance.serves:
        return {}
    async with topology.connect(access) as server:
        if server.role == STANDALONE or (await server.ask("admin", {"isMaster": 1})).get("arbiterOnly"):
            return {}
        defaults = await _ask_if_supported(server, "getDefaultRWConcern")
        config = (await _ask_if_supported(server, "replSetGetConfig")).get("config", {})
    settings: dict[str, LiveSetting] = {}
    for name in ("defaultWriteConcern", "defaultReadConcern"):
        if name in defaults and defaults.get(f"{name}Source") != "implicit":
            value = json.dumps({key: each for key, each in defaults[name].items() if key != "wtimeout"}, sort_keys=True)
            settings[name] = LiveSetting(value, f"{REMEDY}db.adminCommand({{setDefaultRWConcern: 1, {name}: {value}}})", is_stored=True)
    if config.get(JOURNAL_SETTING) is False:
        settings[JOURNAL_SETTING] = LiveSetting("false", f"{REMEDY}rs.reconfig({{...rs.conf(), {JOURNAL_SETTING}: false}})", is_stored=True)
    return settings


async def _ask_if_supported(server: MongoConnection, command: str) -> dict[str, Any]:
    """Return {} if this kind or version of server has no such settings. A missing privilege raises, since that hides them."""
    try:
        return await server.ask("admin", {command: 1})
    except (Definite, Indefinite) as error:
        if server.broken or (isinstance(error, Refused) and error.code == UNAUTHORIZED):
            raise
        return {}
