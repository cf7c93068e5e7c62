"""Finds out whether a restart would erase a stream of another account. A client sees only the streams of its own."""

from __future__ import annotations

import contextlib

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.harness.core.util.formatting import format_name_list
from splitbrain.targets.database import display_name
from splitbrain.targets.http_get import get_json_object
from splitbrain.targets.nats.detect import SEVERAL_ACCOUNTS

ALL_STREAMS_PATH = "/jsz?accounts=true&streams=true&config=true&limit=1000000"


async def explain_restart_loss(site: Site, node: Node) -> str:
    """Return what another account would or could lose if this server's process ended; "" if nothing."""
    if node.instance is None or SEVERAL_ACCOUNTS not in node.instance.settings:
        return ""
    if port := node.port("monitor", 0):
        with contextlib.suppress(Definite):
            state = await get_json_object(site.endpoint(node, port), ALL_STREAMS_PATH)
            in_memory = [
                f"{stream['name']} of the account {account['name']}"
                for account in state.get("account_details") or ()
                for stream in account.get("stream_detail") or ()
                if stream.get("config", {}).get("storage") != "file"
            ]
            return f"{format_name_list(in_memory)} is stored in memory only" if in_memory else ""
    return f"another account of {display_name(node)} may have a stream in memory, which only a monitoring port (-m 8222) would show"
