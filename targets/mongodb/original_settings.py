"""The settings that a running MongoDB keeps with its data, and that decide when a write is acknowledged."""

from __future__ import annotations

import json

from splitbrain.harness.core.protocols.original_settings import LiveSetting
from splitbrain.harness.core.protocols.target import Access
from splitbrain.targets.mongodb import topology
from splitbrain.targets.mongodb.connection import STANDALONE, ask_if_allowed

JOURNAL_SETTING = "writeConcernMajorityJournalDefault"
REMEDY = "give the copy that too, by running this in mongosh with --set-up: "


async def read_live_settings(access: Access) -> dict[str, LiveSetting]:
    """Return the default concerns that were set, and whether a majority is acknowledged without the journal."""
    if access.node.instance is not None and not access.node.instance.serves:
        return {}
    async with topology.connect(access) as server:
        if server.role == STANDALONE or (await server.ask("admin", {"isMaster": 1})).get("arbiterOnly"):
            return {}
        defaults = await ask_if_allowed(server, {"getDefaultRWConcern": 1})
        config = (await ask_if_allowed(server, {"replSetGetConfig": 1})).get("config", {})
    settings: dict[str, LiveSetting] = {}
    for name in ("defaultWriteConcern", "defaultReadConcern"):
        if name in defaults and defaults.get(f"{name}Source") != "implicit":
            value = json.dumps({key: each for key, each in defaults[name].items() if key != "wtimeout"}, sort_keys=True)
            settings[name] = LiveSetting(value, f"{REMEDY}db.adminCommand({{setDefaultRWConcern: 1, {name}: {value}}})", is_stored=True)
    if config.get(JOURNAL_SETTING) is False:
        settings[JOURNAL_SETTING] = LiveSetting("false", f"{REMEDY}rs.reconfig({{...rs.conf(), {JOURNAL_SETTING}: false}})", is_stored=True)
    return settings
