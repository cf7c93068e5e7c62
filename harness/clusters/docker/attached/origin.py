"""Records for the verdict that a run is on a copy, or else from which files a copy of its project could be started."""

from __future__ import annotations

from splitbrain.harness.clusters.docker.compose.labelled_files import describe_origin
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.core.events.projects import CopyAttached, SettingsMissing
from splitbrain.harness.core.protocols.cluster import ClusterSpec


def emit_origin(engine: Engine, spec: ClusterSpec, container: str) -> None:
    """Emit the event `compose-files`; or `copy`, and one for the settings that the copy lacks. `container` is one of the run's nodes."""
    if (copy := spec.attach.copy) is not None:
        spec.emit(CopyAttached(copy.id, list(copy.notes), added_volumes=copy.disks.get("added", {}), differences=copy.differences))
        for missing in copy.missing_settings:
            spec.emit(SettingsMissing(missing))
    elif spec.attach.compose:
        spec.emit(describe_origin(engine.api.inspect_container(container)["Config"].get("Labels") or {}))
