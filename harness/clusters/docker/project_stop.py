"""Stops the containers of a whole project at once, through the Engine. All calls block."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from docker.errors import NotFound

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.network.inspector import DEFAULT_GRACE_S
from splitbrain.harness.clusters.docker.nodes.nodes import NodeContainers
from splitbrain.harness.core.protocols.restarts import MAX_GRACE_S
from splitbrain.harness.core.protocols.site import Node


def stop_at_once(engine: Engine, containers: NodeContainers, nodes: Sequence[Node], names: Sequence[str]) -> None:
    """Stop these containers, each with its own signal and grace period. The exits of those that are `nodes` are marked as expected."""
    by_label = {node.label: node for node in nodes}

    def stop(name: str) -> None:
        with engine.translate_errors(f"stopping {name}"), contextlib.suppress(NotFound):
            grace_s = _limit_grace_s(engine.api.inspect_container(name)["Config"].get("StopTimeout"))
            if name in by_label:
                containers.stop(by_label[name], grace_s)
            else:
                engine.api.stop(name, timeout=grace_s)

    with ThreadPoolExecutor(len(names) or 1, "stop") as pool:
        list(pool.map(stop, names))


def _limit_grace_s(grace_s: int | None) -> int:
    if grace_s is None:
        return DEFAULT_GRACE_S
    if grace_s < 0:  # no limit
        return int(MAX_GRACE_S)
    return min(grace_s, int(MAX_GRACE_S))
