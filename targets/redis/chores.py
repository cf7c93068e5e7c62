"""Has a server with save points write one snapshot.

It uses SAVE, since a failed BGSAVE makes the server refuse all writes (MISCONF).
https://redis.io/docs/latest/commands/save/
"""

from __future__ import annotations

import re

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.chores import Chore
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.records.chores import ChoreOutcome
from splitbrain.targets.memory_limit import MIB
from splitbrain.targets.redis import topology

SNAPSHOT = Chore(
    "snapshot",
    "save a snapshot",
    "by default, Redis refuses all writes from its first save point on",
    error_line=re.compile("Failed opening the|Write error|Error moving temp DB file"),
    local_cause=re.compile("Failed opening the .*RDB file .*: Permission denied"),
    action="Make the server's user the owner of its data folder",
    cost="none",
)
CHORES = (SNAPSHOT,)
MAX_SAVED_BYTES = 32 * MIB  # SAVE blocks the server, which its Sentinels or peers must not notice
BARE_ERROR = re.compile(r"(?:\w+: )?(?:ERR)?\s*")  # the answer of a failed SAVE; a refusal has a text


async def do_chores(access: Access) -> list[ChoreOutcome]:
    """Return whether a server with save points can write a snapshot."""
    try:
        save_points = await topology.ask(access, "CONFIG", "GET", "save")
    except Definite:  # nothing then shows that it has this chore
        return []
    if not save_points or not save_points[1]:
        return []
    if why := _explain_harm(topology.parse_info(await topology.ask(access, "INFO"))):
        return [ChoreOutcome(SNAPSHOT.name, "unknown", why)]
    try:
        await topology.ask(access, "SAVE")
    except Definite as error:
        if BARE_ERROR.fullmatch(str(error)):
            return [ChoreOutcome(SNAPSHOT.name, "failed")]
        return [ChoreOutcome(SNAPSHOT.name, "unknown", f"the server refused SAVE: {error}")]
    return [ChoreOutcome(SNAPSHOT.name, "done")]


def _explain_harm(info: dict[str, str]) -> str:
    """Return how a snapshot could change the rows, or ""."""
    if info.get("aof_enabled") != "1" and info.get("rdb_changes_since_last_save") != "0":
        return "it has unsaved writes, which a snapshot would protect from the failures"
    if int(info.get("used_memory", 0)) > MAX_SAVED_BYTES:
        return "it has so much data that SAVE would block it"
    return ""
