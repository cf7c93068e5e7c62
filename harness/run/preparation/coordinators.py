"""Finds the containers that choose a system's primary: those that its survey names, and the helper systems that its servers use."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from splitbrain.harness.clusters.survey.detection import DetectedSystem
from splitbrain.harness.core.records.coordination import Coordination


def locate_coordinators(surveyed: Coordination, system: DetectedSystem, labels: Mapping[str, str]) -> Coordination:
    """Return the coordination with the names of its containers. `labels` maps each node to its container's name."""
    helping = [node for helper in system.helpers for node in helper.instances]
    shared = [node for node, instance in system.instances.items() if instance.is_shared]
    nodes = [node for node in dict.fromkeys([*surveyed.coordinators, *helping, *shared]) if node in labels]
    if any(system.instances[node].serves for node in nodes):  # a fault on that container would hit a server too
        nodes = []
    return replace(surveyed, coordinators=tuple(labels[node] for node in nodes))
