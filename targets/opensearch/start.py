"""Starts OpenSearch on a node, with a small heap, fast failure detection, and without the security plug-in.

A node's service may run as root, which the server refuses. The script then uses a user namespace in which root has another uid or, where
that is not possible (in a container), the uid 1000. It copies the distribution's configuration, because the server writes a keystore there.

A node that listens for other nodes beyond loopback enforces OpenSearch's bootstrap checks. Without mmap, the only one that needs a
setting of the machine is that of open files.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.protocols.recipe import Service
from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.targets.opensearch.connection import PORT, TRANSPORT_PORT

PACKAGES = {
    "2.19.1": ("opensearch=2.19.1", "openjdk=21"),  # it needs Java's security manager, which Java 24 removed
    "3.5.0": ("opensearch=3.5.0",),
}
VERSIONS = tuple(PACKAGES)
CHECK_TIMEOUT_S, CHECK_RETRIES = 2, 2  # OpenSearch's defaults, 10 s and 3, would need partitions of more than half a minute
MIN_OPEN_FILES = 65535
# Several nodes share one machine, so they do without the optimising compiler and the parallel collector.
JVM_OPTIONS = ("-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
# For the helper JVMs of OpenSearch's script too. Two with one pid, in different runs, would otherwise share a file in /tmp, and print a
# warning that the script takes for an option.
JVM_ENV = {"JDK_JAVA_OPTIONS": "-XX:-UsePerfData"}
LOG_SETTINGS = """appender.console.type = Console
appender.console.name = console
appender.console.layout.type = PatternLayout
appender.console.layout.pattern = [%d{ISO8601}][%-5p][%c{1.}] [%node_name]%marker %m%n
rootLogger.level = info
rootLogger.appenderRef.console.ref = console
"""
# Arguments: the program; the data folder; the folder with this node's files; the number of open files that it needs.
START_SCRIPT = """set -e
program=$(command -v "$1") data=$2 files=$3 open_files=$4
home=$(dirname "$(dirname "$(readlink -f "$program")")")
limit=$(ulimit -Hn)
if [ "$limit" != unlimited ] && [ "$limit" -lt "$open_files" ]; then
    echo "an OpenSearch cluster needs a limit of $open_files open files, and ulimit -Hn is $limit: raise it, or use --nodes 1"; exit 1
fi
if [ -x "$(dirname "$program")/java" ]; then export OPENSEARCH_JAVA_HOME="$(dirname "$(dirname "$program")")"; fi
mkdir -p "$home/plugins" "$home/extensions" 2>/dev/null || true
rm -rf "$data/conf" "$data/tmp"
mkdir -p "$data/tmp"
cp -R "$home/config" "$data/conf"
cp "$files/opensearch.yml" "$files/log4j2.properties" "$data/conf"
grep -v -E 'Xm[sx]|G1|InitiatingHeap|HeapDump|ErrorFile|logs/' "$home/config/jvm.options" >"$data/conf/jvm.options"
cat "$files/jvm.options" >>"$data/conf/jvm.options"
if [ -d "$home/plugins/opensearch-security" ]; then set -- -Eplugins.security.disabled=true; else set --; fi
if [ "$(id -u)" != 0 ]; then as=
elif unshare --user --map-user=1000 --map-group=1000 true 2>/dev/null; then as="unshare --user --map-user=1000 --map-group=1000"
else as="setpriv --reuid=1000 --regid=1000 --clear-groups"; chown -R 1000 "$data"
fi
export OPENSEARCH_PATH_CONF="$data/conf" OPENSEARCH_TMPDIR="$data/tmp"
exec $as "$program" "$@"
"""


def build_service(node: Node, site: Site, options: Mapping[str, Any]) -> Service:
    """Return the shell command that starts the server, and its configuration as JSON, which is YAML too."""
    settings: dict[str, Any] = {
        "cluster.name": "splitbrain",
        "node.name": node.name,
        "path.data": f"{site.data(node)}/data",
        "path.logs": f"{site.data(node)}/logs",
        "network.bind_host": site.listen(node),
        "network.publish_host": site.address(node),
        "http.port": PORT,
        "transport.port": TRANSPORT_PORT,
        "node.store.allow_mmap": False,
        "cluster.routing.allocation.disk.threshold_enabled": False,
    }
    if len(site.nodes) == 1:
        settings["discovery.type"] = "single-node"
    else:
        settings["discovery.seed_hosts"] = [f"{site.address(other)}:{TRANSPORT_PORT}" for other in site.nodes]
        settings["cluster.initial_cluster_manager_nodes"] = [other.name for other in site.nodes]
        for check in ("leader_check", "follower_check"):
            settings[f"cluster.fault_detection.{check}.timeout"] = f"{CHECK_TIMEOUT_S}s"
            settings[f"cluster.fault_detection.{check}.retry_count"] = CHECK_RETRIES
    is_checked = len(site.nodes) > 1 and not site.listen(node).startswith("127.")
    arguments = [site.program("opensearch"), site.data(node), site.conf(node), str(MIN_OPEN_FILES if is_checked else 0)]
    files = {
        "opensearch.yml": json.dumps(settings, indent=1),
        "jvm.options": "\n".join(["", f"-Xms{options['heap_mb']}m", f"-Xmx{options['heap_mb']}m", *JVM_OPTIONS, ""]),
        "log4j2.properties": LOG_SETTINGS,
    }
    return Service(["/bin/sh", "-c", START_SCRIPT, "opensearch", *arguments], JVM_ENV, files)
