"""Starts a node's Consul server, with the Raft timeouts that the manual recommends for production, and without its update check."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.targets.consul.connection import PORT

PORTS = {"client": PORT, "server": 8300, "gossip": 8301}
RECIPE = Recipe(conda=("consul=1.7.3",), binaries=("consul",))


def build_service(node: Node, site: Site, options: Mapping[str, Any]) -> Service:
    """Return the server's command and configuration."""
    settings = {
        "server": True,
        "node_name": node.name,
        "data_dir": f"{site.data(node)}/consul",
        "bind_addr": site.listen(node),
        "client_addr": site.listen(node),
        "advertise_addr": site.address(node),
        "bootstrap_expect": len(site.nodes),
        "retry_join": [site.address(other) for other in site.nodes if other != node],
        "retry_interval": "1s",
        "ports": {"dns": -1, "serf_wan": -1},
        "performance": {"raft_multiplier": 1},
        "limits": {"http_max_conns_per_client": 10000},  # all clients have one address
        "disable_update_check": True,
    }
    if options["frequent_snapshots"]:
        settings |= {"raft_snapshot_threshold": 100, "raft_snapshot_interval": "1s", "raft_trailing_logs": 100}
    command = [site.program("consul"), "agent", f"-config-file={site.conf(node)}/consul.json"]
    return Service(command, files={"consul.json": json.dumps(settings, indent=1)})
