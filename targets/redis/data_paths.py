"""Asks Redis's servers and Sentinels which files they write. Several may use one folder, if their files have different names."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.protocols.site import Site
from splitbrain.targets.redis.reach import ServerFacts
from splitbrain.targets.redis.topology import ask_all, parse_info, sentinel_nodes

APPEND_ONLY = "appendonly=yes"


async def read_data_paths(site: Site, options: Mapping[str, Any], servers: Mapping[str, ServerFacts]) -> dict[str, dict[str, str]]:
    """Return `Survey.data_paths`, given the facts about each node's server."""
    paths = {node: list_server_paths(server) for node, server in servers.items()}
    answers = await ask_all(sentinel_nodes(site, options), site, options, "INFO", "server", sentinel=True)
    for node, text in answers.items():
        if file := parse_info(text).get("config_file"):  # it keeps its id and its votes there
            paths.setdefault(node, {})[file] = ""
    return paths


def list_server_paths(server: ServerFacts) -> dict[str, str]:
    """Return each file of a server -> the setting that it needs to write it, or "". A replica writes a snapshot even with `save ""`."""
    config = server.config or {}
    if not config.get("dir") or not config.get("dbfilename"):
        return {}
    # Before Redis 7, there is no appenddirname. Old versions do not tell appendfilename, so that sharing it is only possible.
    is_written = server.info.get("aof_enabled") == "1" and "appendfilename" in config
    append_only_file = posixpath.join(config.get("appenddirname", ""), config.get("appendfilename", "appendonly.aof"))
    files = {config["dbfilename"]: "", append_only_file: "" if is_written else APPEND_ONLY}
    return {posixpath.join(config["dir"], name): setting for name, setting in files.items()}
