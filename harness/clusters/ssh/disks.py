"""Gives each node on an ssh host its own file system, which power-loss, full-disk and dead-disk faults need.

The host's supervisor creates it with the fault agent's code. It is visible only to the supervisor's children and the agent, so the host is
left unchanged even if they are killed. If a host cannot provide one, the faults that need it are skipped, with the reason.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from splitbrain.harness.clusters.install import volumes
from splitbrain.harness.clusters.ssh.host import NodeHost, SupervisorError


class HostDisk:
    """One node's disk: `volume` is the result of creating it (AgentHost.volumes), `device` is "" if there is none."""

    def __init__(self, host: NodeHost, run_id: str, node: str, needs: Collection[str] = ()) -> None:
        self.mount = f"{host.directory}/disk"
        places = {node: {"image": f"{host.directory}/{volumes.image_name(run_id, node)}", "mount": self.mount}}
        self.volume: dict[str, Any]
        try:
            arguments = volumes.make_arguments(run_id, places, autoclear=True, alone=True, needs=needs)
            done = host.request("disk", arguments=arguments, mount=self.mount)
            self.volume = volumes.parse_volume_report(done["code"], done["out"], done["err"])
        except SupervisorError as error:
            self.volume = volumes.parse_volume_report(1, "", str(error))
        self.device = str(self.volume.get("devices", {}).get(node, ""))

    @property
    def data(self) -> str:
        """The node's data folder on it."""
        return f"{self.mount}/{volumes.DATA_FOLDER}"
