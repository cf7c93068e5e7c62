"""Read-only access to containers, which are selected and reached as in an attached run but never changed.

`splitbrain diff` injects no faults, so it needs no fault agent and no record, but it must also report stopped containers.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any

from splitbrain.harness.clusters.docker.attached.attach import find_nodes
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.network.endpoints import Endpoints
from splitbrain.harness.clusters.docker.network.inspector import Inspector
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.util.command_record import create_run_id


@contextlib.asynccontextmanager
async def open_containers(attach: Attach, ports: Sequence[int], options: Mapping[str, Any], ours: bool) -> AsyncIterator[ClientSite]:
    """Yield a site for the selected containers. Raise SetupError or UsageError if they cannot be selected.

    `ours` means that a run created the containers, so they keep the node names of that run.
    """
    engine = await asyncio.to_thread(Engine)
    endpoints = Endpoints(engine, create_run_id(), os.getpid())
    try:
        nodes = await asyncio.to_thread(find_nodes, engine, attach, False, ours)
        with engine.translate_errors("inspecting the containers"):
            snapshots = {node.name: await asyncio.to_thread(Inspector(engine).inspect, node.label) for node in nodes}
        await endpoints.choose({name: each for name, each in snapshots.items() if each.running}, ports, patient=False)

        def find_endpoint(node: Node, port: int) -> tuple[str, int]:
            if not snapshots[node.name].running:
                raise ConnectionError(f"its container is {snapshots[node.name].detail}")
            if not port:  # `ClientSite.address` asks how its peers know it
                return snapshots[node.name].address, 0
            return endpoints.endpoint(node.name, port)

        run_id = str(attach.label).rpartition("=")[2] if ours else ""
        yield ClientSite([Node(node.name, node.index, node.role) for node in nodes] if ours else nodes, options, find_endpoint, run_id)
    finally:
        await asyncio.to_thread(endpoints.close)
        engine.close()
