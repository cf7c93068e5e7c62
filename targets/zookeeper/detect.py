"""Detects ZooKeeper in a container from the main class that its JVM runs, with its client port.

The process is called `java`, like that of many other systems, but the main class is on the command line whichever script started it. The
configuration is in a file, so the port is inferred from the usual environment variables and from the listening ports.
"""

from __future__ import annotations

import os.path
from typing import Any

from splitbrain.harness.core.protocols.containers import Container, Instance
from splitbrain.targets.zookeeper.topology import PORT, compute_failover_s

PACKAGE = "org.apache.zookeeper.server."
MAIN_CLASSES = tuple(PACKAGE + name for name in ("quorum.QuorumPeerMain", "ZooKeeperServerMain"))
PORT_VARS = ("ZOOKEEPER_CLIENT_PORT", "ZOO_PORT_NUMBER", "ZOO_CLIENT_PORT")
NON_CLIENT_PORTS = (2888, 3888, 8080)  # quorum, election, admin server
TICK_VARS = (("ZOO_TICK_TIME", "ZOO_SYNC_LIMIT"), ("ZOOKEEPER_TICK_TIME", "ZOOKEEPER_SYNC_LIMIT"))  # as the common images name them
NO_FSYNC_FLAG = "-Dzookeeper.forceSync=no"


def detect_zookeeper(container: Container) -> Instance | None:
    """Return the ZooKeeper server that runs in the container, or None."""
    argv = next(
        (each for each in container.processes if each and os.path.basename(each[0]) == "java" and set(MAIN_CLASSES) & set(each)), None
    )
    if argv is None:
        return None
    configured_port = next((container.env[name] for name in PORT_VARS if container.env.get(name, "").isdigit()), "")
    port = (
        int(configured_port)
        if configured_port
        else PORT
        if PORT in container.ports
        else next((each for each in container.ports if each not in NON_CLIENT_PORTS), PORT)
    )
    options: dict[str, Any] = {"fsync": False} if NO_FSYNC_FLAG in argv else {}
    for tick_time_var, sync_limit_var in TICK_VARS:
        if container.env.get(tick_time_var, "").isdigit() and container.env.get(sync_limit_var, "").isdigit():
            # T: the failover time in seconds
            options["T"] = compute_failover_s(int(container.env[tick_time_var]), int(container.env[sync_limit_var]))
    return Instance("ZooKeeper", ports={"client": port}, options=options)
