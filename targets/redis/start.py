"""Starts a node's Redis server and Sentinel, with a script that copies their configuration files to the data folder.

A failover rewrites both files, and a former primary that restarted with its original file would be primary again. Each Sentinel waits until
the primary has all its replicas: if it starts earlier, it does not learn about the others for 10 s.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.targets.redis.topology import PORT, SENTINEL_PORT, check_cluster_options

RECIPES: Mapping[str, Recipe] = {
    "redis": Recipe(apt=("redis-server", "redis-tools"), binaries=("redis-server", "redis-cli")),
    "valkey": Recipe(apt=("valkey-server", "valkey-tools"), binaries=("valkey-server", "valkey-cli"), base="debian:trixie-slim"),
}
TOPOLOGIES = ("sentinel", "replicas", "single", "cluster")
MIN_CLUSTER_NODES = 6  # three primaries, each with a replica
PERSISTENCE_MODES = ("aof", "aof-always", "snapshots", "none")
PERSISTENCE_SETTINGS: Mapping[str, Mapping[str, str]] = {
    "aof": {"appendonly": "yes", "save": '""'},
    "aof-always": {"appendonly": "yes", "appendfsync": "always", "save": '""'},
    "snapshots": {"appendonly": "no", "save": "3600 1 300 100 60 10000"},  # Redis's own default
    "none": {"appendonly": "no", "save": '""'},
}
# Arguments: the data and configuration folders; the server and its cli; the primary's host and port; the line of INFO
# that shows all replicas connected; then, for n1 of a Redis Cluster, the addresses from which it creates the cluster.
# The servers rewrite their configuration, so it is copied only once; a crash must not leave a partial copy.
# The file "whole" records that this setup is done, so that a restart skips it.
START_SCRIPT = """data=$1 conf=$2 server=$3 cli=$4 primary=$5 port=$6 whole=$7; shift 7
for file in redis sentinel; do
    [ -f "$conf/$file.conf" ] && [ ! -f "$data/$file.conf" ] || continue
    cp "$conf/$file.conf" "$data/new.conf" && sync "$data/new.conf" && mv "$data/new.conf" "$data/$file.conf"
done
if [ -f "$data/sentinel.conf" ]; then (
    until [ -f "$data/whole" ] || "$cli" -h "$primary" -p "$port" info replication | grep -q "$whole"; do sleep 0.1; done
    touch "$data/whole"
    exec "$server" "$data/sentinel.conf" --sentinel
) & fi
if [ $# != 0 ] && [ ! -f "$data/whole" ]; then (
    for place; do
        until "$cli" -h "${place%:*}" -p "$port" ping | grep -q PONG; do sleep 0.1; done
    done
    "$cli" --cluster create "$@" --cluster-replicas 1 --cluster-yes && touch "$data/whole"
) & fi
exec "$server" "$data/redis.conf"
"""


def build_service(node: Node, site: Site, options: Mapping[str, Any]) -> Service:
    """Return the shell command and configuration files that start the node's server and, if it has one, its Sentinel."""
    if options["topology"] == "single" and len(site.nodes) > 1:
        raise UsageError("topology=single requires exactly one node", way_out="use --nodes 1, or -o topology=replicas")
    if options["topology"] == "cluster" and len(site.nodes) < MIN_CLUSTER_NODES:
        raise UsageError(
            f"a Redis Cluster requires at least {MIN_CLUSTER_NODES} nodes: three primaries, each with a replica",
            way_out=f"use --nodes {MIN_CLUSTER_NODES}",
        )
    if options["topology"] == "cluster":
        check_cluster_options(options)
    first, listen_address, data = site.nodes[0], site.listen(node), site.data(node)
    settings = {
        "port": PORT,
        "bind": listen_address,
        "protected-mode": "no",
        "dir": data,
        **PERSISTENCE_SETTINGS[options["persistence"]],
        "min-replicas-to-write": options["min_replicas"],
        "min-replicas-max-lag": 2,
        "repl-diskless-sync-delay": 0,
        "repl-timeout": 10,
        "repl-ping-replica-period": 1,
        "replica-announce-ip": site.address(node),
    }
    if options["frequent_snapshots"]:
        settings["auto-aof-rewrite-min-size"] = "16kb"  # `save` stays, since it decides how much a crash loses
    cluster_addresses = []  # given only to n1, which creates the Redis Cluster from them
    if options["topology"] == "cluster":
        settings |= {
            "cluster-enabled": "yes",
            "cluster-node-timeout": round(1000 * options["down_after"]),
            "cluster-announce-ip": site.address(node),
        }
        cluster_addresses = [f"{site.address(each)}:{PORT}" for each in site.nodes] if node.name == first.name else []
    elif options["topology"] != "single" and node.name != first.name:
        settings["replicaof"] = f"{site.address(first)} {PORT}"
    files = {"redis.conf": _format_config(settings)}
    if options["topology"] == "sentinel":
        sentinel_settings = {
            "port": SENTINEL_PORT,
            "bind": listen_address,
            "protected-mode": "no",
            "dir": data,
            "sentinel announce-ip": site.address(node),
            "sentinel monitor": f"shop {site.address(first)} {PORT} {len(site.nodes) // 2 + 1}",
            "sentinel down-after-milliseconds": f"shop {round(1000 * options['down_after'])}",
            "sentinel failover-timeout": f"shop {round(3000 * options['down_after'])}",
        }
        files["sentinel.conf"] = _format_config(sentinel_settings)
    primary, all_connected = listen_address if node.name == first.name else site.address(first), f"connected_slaves:{len(site.nodes) - 1}"
    programs = [site.program(name) for name in RECIPES[options["program"]].binaries]
    return Service(
        ["/bin/sh", "-c", START_SCRIPT, "redis", data, site.conf(node), *programs, primary, str(PORT), all_connected, *cluster_addresses],
        files=files,
    )


def _format_config(settings: Mapping[str, Any]) -> str:
    return "".join(f"{name} {value}\n" for name, value in settings.items())
