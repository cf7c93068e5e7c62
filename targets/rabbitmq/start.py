"""Starts RabbitMQ on a node: n1 starts first, and the others join it.

Nodes that start together may each form a cluster of their own, so new nodes wait for the first. The programs are expected in Debian's
/usr/lib/rabbitmq. Each node needs its own network, since Erlang's port mapper uses the same port everywhere.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.optional import SiteDefaults, with_defaults
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.targets.rabbitmq.topology import JOINED_EXCHANGE, PORT, QUEUE_PREFIX

RECIPE = Recipe(apt=("rabbitmq-server",))
QUEUE_KINDS = ("quorum", "classic", "mirrored", "stream")
PARTITION_HANDLING_MODES = ("pause_minority", "autoheal", "ignore")
NET_TICKTIME_S = 4  # a node that does not answer for this long is considered down; RabbitMQ's default is 60
DISTRIBUTION_PORT = 25672
START_SCRIPT = """set -e
data=$1 first=$2 port=$3 server=/usr/lib/rabbitmq/bin/rabbitmq-server
[ -x "$server" ] || { echo "RabbitMQ is not installed here: apt-get install rabbitmq-server"; exit 1; }
if [ ! -f "$data/.erlang.cookie" ]; then
    printf %s "$COOKIE" >"$data/cookie"
    chmod 400 "$data/cookie"
    mv "$data/cookie" "$data/.erlang.cookie"
fi
if [ -n "$first" ] && [ ! -d "$data/mnesia" ]; then
    until (exec 3<>"/dev/tcp/$first/$port") 2>/dev/null; do sleep 0.2; done
fi
exec "$server"
"""


def build_service(node: Node, site: Site, options: Mapping[str, Any]) -> Service:
    """Return the shell command that executes the server, with its environment and configuration files."""
    first, data, conf = site.nodes[0], site.data(node), site.conf(node)
    if site.listen(node) != site.address(node):
        message = "RabbitMQ requires a separate network namespace for each node, which is not available on this machine"
        raise UsageError(message, "nothing was started", "use --cluster docker")
    settings = {
        "listeners.tcp.1": f"{site.listen(node)}:{PORT}",
        "loopback_users": "none",
        "cluster_partition_handling": options["partitions"],
        "cluster_formation.peer_discovery_backend": "classic_config",
        **{f"cluster_formation.classic_config.nodes.{each.index + 1}": _erlang_node_name(each, site) for each in site.nodes},
        "cluster_formation.randomized_startup_delay_range.min": 0,
        "cluster_formation.randomized_startup_delay_range.max": 1,
        "mnesia_table_loading_retry_timeout": 5000,
        "load_definitions": f"{conf}/definitions.json",
        "log.console": "true",
        "log.console.level": "info",
    }
    if options["frequent_snapshots"]:
        settings["raft.wal_max_size_bytes"] = 128 * 1024
    env = {
        "COOKIE": with_defaults(site, SiteDefaults).password or site.run_id,  # whoever knows it can run programs on the node
        "HOME": data,
        "RABBITMQ_NODENAME": _erlang_node_name(node, site),
        "RABBITMQ_USE_LONGNAME": "true",
        "RABBITMQ_DIST_PORT": str(DISTRIBUTION_PORT),
        "RABBITMQ_MNESIA_BASE": f"{data}/mnesia",
        "RABBITMQ_LOG_BASE": f"{data}/log",
        "RABBITMQ_LOGS": "-",
        "RABBITMQ_PID_FILE": f"{data}/pid",
        "RABBITMQ_CONFIG_FILE": f"{conf}/rabbitmq.conf",
        "RABBITMQ_ADVANCED_CONFIG_FILE": f"{conf}/advanced.config",
        "RABBITMQ_ENABLED_PLUGINS_FILE": f"{conf}/enabled_plugins",
        "RABBITMQ_CONF_ENV_FILE": f"{conf}/none",
        "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "+sbwt none +sbwtdcpu none +sbwtdio none +S 1:1",
        "RUNNING_UNDER_SYSTEMD": "true",  # makes the start script exec the server, so that its exit code is visible
        "ERL_CRASH_DUMP": f"{data}/erl_crash.dump",
        "ERL_EPMD_ADDRESS": site.listen(node),
    }
    files = {
        "rabbitmq.conf": "".join(f"{name} = {value}\n" for name, value in settings.items()),
        "advanced.config": f"[{{kernel, [{{net_ticktime, {NET_TICKTIME_S}}}]}}].\n",
        "enabled_plugins": "[].\n",
        "definitions.json": json.dumps(_build_definitions(options, node.name == first.name)),
    }
    seed_address = "" if node.name == first.name else site.address(first)
    return Service(["/bin/bash", "-c", START_SCRIPT, "rabbitmq", data, seed_address, str(PORT)], env=env, files=files)


def _erlang_node_name(node: Node, site: Site) -> str:
    return f"rabbit@{site.address(node)}"


def _build_definitions(options: Mapping[str, Any], is_first_node: bool) -> dict[str, Any]:
    """Return the definitions that the server loads. Given definitions, it creates no default virtual host or user.

    The first node also declares an exchange, which the others have only if they have joined its cluster.
    """
    exchange = {
        "name": JOINED_EXCHANGE,
        "vhost": "/",
        "type": "direct",
        "durable": True,
        "auto_delete": False,
        "internal": False,
        "arguments": {},
    }
    permissions = {"user": "guest", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}
    mirroring = {"ha-mode": "all", "ha-sync-mode": "automatic"}
    policy = {"vhost": "/", "name": "mirrored", "pattern": f"^{QUEUE_PREFIX}", "apply-to": "queues", "priority": 0, "definition": mirroring}
    return {
        "users": [{"name": "guest", "password": "guest", "tags": "administrator"}],
        "vhosts": [{"name": "/"}],
        "permissions": [permissions],
        "exchanges": [exchange] if is_first_node else [],
        "policies": [policy] if options["queue"] == "mirrored" else [],
    }
