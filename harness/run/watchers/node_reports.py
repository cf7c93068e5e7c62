"""Records what the nodes say about themselves. That is only for the report, so a node that does not answer is skipped."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence

from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.cluster import Figures, Versions
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.user_code import call_hook

ANSWER_LIMIT_S = 2.0


async def record_metrics(running: Running, emit: Emit) -> None:
    """Emit each node's metrics."""
    target, cluster, access = running
    if type(target).figures is Target.figures:
        return
    for node in cluster.nodes:
        with contextlib.suppress(Exception):
            metrics = await asyncio.wait_for(call_hook(target.figures, access(node.name)), scale_limit(ANSWER_LIMIT_S))
            emit(Figures(node.name, figures=dict(metrics)))


async def record_versions(running: Running, names: Sequence[str], emit: Emit) -> None:
    """Emit the versions of these nodes."""
    if type(running.target).version is Target.version:
        return
    versions = await asyncio.gather(*(_query_version(running, name) for name in names))
    emit(Versions({name: version for name, version in zip(names, versions, strict=True) if version}))


async def _query_version(running: Running, node: str) -> str:
    with contextlib.suppress(Exception):
        return str(await asyncio.wait_for(call_hook(running.target.version, running.access(node)), scale_limit(ANSWER_LIMIT_S)))
    return ""
