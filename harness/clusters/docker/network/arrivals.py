"""Counts the packets that arrive at containers on this machine. Any user may read these counters."""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.harness.clusters.docker.network.inspector import ContainerSnapshot

RECEIVED_PACKETS, SENT_PACKETS = 1, 9  # columns of /proc/net/dev
SHARED_BRIDGE = "docker0"  # its containers need have nothing to do with each other


def count_arrivals(snapshots: Sequence[ContainerSnapshot], is_complete: bool) -> int | None:
    """Return the sum of the packets that the containers have received, and that the host has sent into their networks; None if unknown.

    The first includes their loopback, where the forwarder connects. The second covers an application that is not among them.
    Unless `is_complete`, only the second is counted, which takes one file however many they are.
    """
    bridges = {bridge for snapshot in snapshots for bridge in snapshot.bridges.values()} - {SHARED_BRIDGE}
    pids = [snapshot.pid for snapshot in snapshots if snapshot.netns and is_complete]
    try:
        received = sum(sum(_read_column(pid, RECEIVED_PACKETS).values()) for pid in pids)
        sent = _read_column("thread-self", SENT_PACKETS)
    except OSError:  # a container has just ended
        return None
    return received + sum(sent.get(bridge, 0) for bridge in bridges)


def _read_column(process: int | str, column: int) -> dict[str, int]:
    with open(f"/proc/{process}/net/dev", "rb", buffering=0) as file:  # a run reads these hundreds of times a second
        rows = [line.partition(b":") for line in file.read().splitlines()[2:]]
    return {interface.strip().decode(): int(counters.split()[column]) for interface, _, counters in rows}
