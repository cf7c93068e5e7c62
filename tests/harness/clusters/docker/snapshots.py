"""The states of a made-up container on loopback addresses."""

from splitbrain.harness.clusters.docker.network.inspector import ContainerSnapshot

FIRST, SECOND, PORT = "127.0.66.2", "127.0.66.3", 4100
NO_PID = 1 << 23  # above Linux's limit
DOWN = ContainerSnapshot("id", False, False, 0, 137, "exited", False, (), {}, {}, False, "")


def run_at(address):
    return DOWN._replace(running=True, pid=1, addresses=(("net", address),), names=("db",), subnets=(f"{address}/24",))
