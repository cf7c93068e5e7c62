"""Where ZooKeeper keeps its data."""

from __future__ import annotations

from splitbrain.harness.core.protocols.server_programs import ServerProgram


class ZookeeperServer(ServerProgram):
    """A member of an ensemble."""

    name = "zookeeper"
    inner_folder = "/version-2"
    data_variable = r"\w*DATA_LOG_DIR"
    bitnami_apps = ("zookeeper",)


SERVER_PROGRAMS = (ZookeeperServer(),)
