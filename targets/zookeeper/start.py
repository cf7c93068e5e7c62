"""Starts ZooKeeper on a node: a configuration file, the server's id in the ensemble, and the JVM.

The package's own start scripts are not used, because they need their own folders and user. The libraries are expected in Debian's
/usr/share/java, where zookeeper.jar names all others that it needs.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.targets.zookeeper.topology import PORT

RECIPE = Recipe(apt=("libzookeeper-java", "libslf4j-java", "default-jre-headless"))
QUORUM_PORT, ELECTION_PORT = 2888, 3888
TICK_MS, SYNC_TICKS = 500, 4  # after this many ticks a follower without a leader, or a leader without a quorum, starts an election
START_SCRIPT = """set -e
data=$1 conf=$2 number=$3 jars=/usr/share/java; shift 3
[ -f "$jars/zookeeper.jar" ] && command -v java >/dev/null || { echo "ZooKeeper is not installed here: apt-get install zookeeper"; exit 1; }
mkdir -p "$data/tree"
echo "$number" >"$data/tree/myid"
exec java -Xmx256m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dzookeeper.admin.enableServer=false "$@" \\
    -cp "$jars/zookeeper.jar:$jars/slf4j-simple.jar" org.apache.zookeeper.server.quorum.QuorumPeerMain "$conf/zoo.cfg"
"""


def build_service(node: Node, site: Site, options: Mapping[str, Any]) -> Service:
    """Return the shell command that executes the server, with its configuration file."""
    settings: dict[str, Any] = {
        "tickTime": TICK_MS,
        "initLimit": 20,
        "syncLimit": SYNC_TICKS,
        "dataDir": f"{site.data(node)}/tree",
        "clientPort": PORT,
        "clientPortAddress": site.listen(node),
        "maxClientCnxns": 0,
        "minSessionTimeout": 2 * TICK_MS,
        "4lw.commands.whitelist": "srvr, conf",
    }
    if options["frequent_snapshots"]:
        settings |= {"snapCount": 100, "preAllocSize": 64}  # in kB: each snapshot begins a new log, of 64 MB by default
    if len(site.nodes) > 1:
        for other in site.nodes:
            host = site.listen(node) if other.name == node.name else site.address(other)
            settings[f"server.{other.index + 1}"] = f"{host}:{QUORUM_PORT}:{ELECTION_PORT}"
    config = "".join(f"{name}={value}\n" for name, value in settings.items())
    no_fsync_flags = [] if options["fsync"] else ["-Dzookeeper.forceSync=no"]
    argv = ["/bin/sh", "-c", START_SCRIPT, "zookeeper", site.data(node), site.conf(node), str(node.index + 1), *no_fsync_flags]
    return Service(argv, files={"zoo.cfg": config})
