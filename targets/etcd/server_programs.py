"""Where etcd keeps its data."""

from __future__ import annotations

import posixpath
import re

from splitbrain.harness.core.protocols.containers import find_option_value
from splitbrain.harness.core.protocols.server_programs import PLAIN_PATH, PlannedStart, ServerProgram


class EtcdServer(ServerProgram):
    """A member, whose default folder has its name."""

    name = "etcd"
    inner_folder = "/member(/wal|/snap)?"
    bitnami_apps = ("etcd",)

    def guess_folders(self, start: PlannedStart) -> list[str] | None:
        if "etcd" not in start.programs or "-data-dir" in start.command:
            return None
        name = find_option_value(start.command.split(), "--name", "-name") or start.variables.get("ETCD_NAME") or "default"
        folder = posixpath.join(start.working_folder, f"{name}.etcd")
        return [folder] if re.fullmatch(PLAIN_PATH, folder) else []


SERVER_PROGRAMS = (EtcdServer(),)
