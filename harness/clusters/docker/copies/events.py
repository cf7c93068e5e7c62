"""Records for the verdict that a run is on a copy, or else from which files a copy of its project could be started."""

from __future__ import annotations

import os
from collections.abc import Mapping

from splitbrain.harness.clusters.docker.engine import Engine
from splitbrain.harness.core.protocols.cluster import ClusterSpec

CONFIG_FILES, WORKING_DIR = "com.docker.compose.project.config_files", "com.docker.compose.project.working_dir"


def emit_origin(engine: Engine, spec: ClusterSpec, container: str) -> None:
    """Emit the event `copy` or `compose-files`. `container` is one of the run's nodes."""
    if spec.attach.copy is not None:
        spec.emit("copy", {"id": spec.attach.copy.id, "notes": list(spec.attach.copy.notes)})
    elif spec.attach.compose:
        spec.emit("compose-files", {"files": find_compose_files(engine.api.inspect_container(container)["Config"].get("Labels") or {})})


def find_compose_files(labels: Mapping[str, str]) -> list[str]:
    """Return the files that a container was started from, relative to the current folder; [] if one is not on this machine."""
    folder = labels.get(WORKING_DIR, "")
    files = []
    for name in labels.get(CONFIG_FILES, "").split(","):
        # Compose 1 records a name as it was typed, in a folder that it does not record.
        candidates = (os.path.join(folder, name), os.path.join(folder, os.path.basename(name)))
        file = next(filter(os.path.isfile, candidates), None)
        if file is None:
            return []
        files.append(os.path.relpath(file))
    return files
