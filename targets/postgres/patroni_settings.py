"""Patroni's dynamic configuration. It lives in the coordination service, but each member saves it in its data folder too.

https://patroni.readthedocs.io/en/latest/dynamic_configuration.html
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Collection, Iterator, Mapping
from typing import Any

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.original_settings import Files, StoredSettings
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.targets.database import serving_nodes
from splitbrain.targets.http_get import get_json_object, send_json
from splitbrain.targets.postgres.patroni import MANAGER, PORT, ask_any_member

SAVED_FILE = "patroni.dynamic.json"
SECTIONS = ("postgresql", "postgresql.parameters")  # their settings are compared one by one
OWN_SETTINGS = ("standby_cluster",)  # it names a server outside the cluster
SETTLING_LIMIT_S, RESTART_LIMIT_S, POLL_INTERVAL_S = 60.0, 60.0, 0.5
RELOAD_S = 2.0  # a changed key wakes each member's loop


def _flatten(config: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    for key, value in config.items():
        if f"{prefix}{key}" in SECTIONS and isinstance(value, dict | None):
            yield from _flatten(value or {}, f"{prefix}{key}.")
        elif key not in OWN_SETTINGS:
            yield f"{prefix}{key}", value


def _load(files: Files) -> dict[str, Any]:
    config = json.loads(files[SAVED_FILE])
    if not isinstance(config, dict):
        raise ValueError(f"{SAVED_FILE} has no object")
    return dict(_flatten(config))


def read_configuration(files: Files) -> dict[str, str]:
    """Return each setting by its path, such as `postgresql.parameters.fsync`."""
    return {name: json.dumps(value, sort_keys=True) for name, value in _load(files).items()}


def build_patch(original: Files, names: Collection[str]) -> dict[str, Any]:
    """Return the body of a PATCH that gives these settings the original's values. A null removes one."""
    wanted, patch = _load(original), dict[str, Any]()
    for name in names:
        section = max((each for each in SECTIONS if name.startswith(f"{each}.")), key=len, default="")
        parent = patch
        for key in filter(None, section.split(".")):
            parent = parent.setdefault(key, {})
        parent[name.removeprefix(f"{section}.")] = wanted.get(name)
    return patch


async def send_configuration(access: Access, original: Files, names: Collection[str]) -> None:
    """Change the copy's configuration, restart the servers that need it, and wait until the members have the roles that it asks for."""
    await send_json(access.endpoint(access.node.port(MANAGER, PORT)), "PATCH", "/config", build_patch(original, names))
    await asyncio.sleep(RELOAD_S)
    deadline = Deadline(SETTLING_LIMIT_S)
    while problem := await _explain_unsettled(access.site):
        if not deadline.left():
            raise Definite(problem)
        await _restart_pending(access.site)
        await asyncio.sleep(POLL_INTERVAL_S)


async def _restart_pending(site: Site) -> None:
    for node in serving_nodes(site):
        endpoint = site.endpoint(node, node.port(MANAGER, PORT))
        with contextlib.suppress(Definite):  # the caller sees whether it has worked
            if (await get_json_object(endpoint, "/patroni")).get("pending_restart"):
                await send_json(endpoint, "POST", "/restart", {}, RESTART_LIMIT_S)


async def _explain_unsettled(site: Site) -> str:
    config, cluster = await ask_any_member(site, "/config"), await ask_any_member(site, "/cluster")
    if config is None or cluster is None:
        return "Patroni does not answer"
    members = cluster.get("members", ())
    if any(member.get("pending_restart") for member in members):
        return "a server still needs a restart"
    wants_sync = str(config.get("synchronous_mode")).lower() in ("true", "on", "yes", "1", "quorum")
    candidates = [member for member in members if member.get("role") != "leader" and not (member.get("tags") or {}).get("nosync")]
    has_sync = any(member.get("role") in ("sync_standby", "quorum_standby") for member in members)
    return "" if has_sync == (wants_sync and bool(candidates)) else "the standbys have not followed synchronous_mode"


DYNAMIC_SETTINGS = StoredSettings((SAVED_FILE,), (), read_configuration, send=send_configuration)
