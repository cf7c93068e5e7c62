"""Lets `splitbrain heal` remove a killed run's data from an attached system.

After a kill -9, only a label on the run's record volume (see `run_data.py`) says which target can remove that data.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Sequence
from functools import partial

from docker.errors import NotFound

from splitbrain.harness.clusters.attached.run_data import APPLICATION_LABEL, WROTE_LABEL, data_prefix, remove_recorded_data
from splitbrain.harness.clusters.docker.attached.project import open_project
from splitbrain.harness.clusters.docker.engine.engine import RUN, Engine
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.clusters.survey.detection import adopt_instance_options, detect_instances, find_listening
from splitbrain.harness.clusters.survey.logins import settle_logins
from splitbrain.harness.core.errors import SetupError, SplitbrainError
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.formatting import format_count


def remove_leftover_data(engine: Engine, run_id: str, containers: Sequence[str]) -> tuple[list[str], list[str]]:
    """Remove a killed run's data as its record describes. Return messages about what was removed and what is left."""
    records = engine.api.volumes(filters={"label": [f"{RUN}={run_id}", WROTE_LABEL]})["Volumes"] or []
    existing = [name for name in containers if _exists(engine, name)] if records else []
    if not existing:
        return [], []
    labels = records[0]["Labels"]
    outcomes = [_remove_labelled(labels[name], run_id, existing) for name in (WROTE_LABEL, APPLICATION_LABEL) if name in labels]
    removed = sum(count for count, _ in outcomes)
    left = "; ".join(problem for _, problem in outcomes if problem)
    message = f"removed {format_count(removed, 'object')} that run {run_id} had written"
    forget_hint = f"to leave the data and forget this run: docker volume rm {' '.join(volume['Name'] for volume in records)}"
    return [message] if removed else [], [f"{left}; {forget_hint}"] if left else []


def _remove_labelled(label: str, run_id: str, containers: Sequence[str]) -> tuple[int, str]:
    try:
        return remove_recorded_data(label, run_id, partial(_open_site, containers))
    except SplitbrainError as error:  # a container is gone, a file, or the driver
        hint = f" (hint: {error.way_out})" if error.way_out else ""
        return 0, f"its data ({data_prefix(run_id)}…) was not removed: {error.seen}{hint}"


def _exists(engine: Engine, name: str) -> bool:
    with contextlib.suppress(NotFound):  # removed by its owner, with its content
        return bool(engine.api.inspect_container(name))
    return False


@contextlib.asynccontextmanager
async def _open_site(containers: Sequence[str], target: Target) -> AsyncIterator[ClientSite]:
    async with open_project(Attach(containers=tuple(containers))) as project:
        instances = detect_instances(target, project.seen) or find_listening(type(target), project.seen)
        if not instances:
            raise SetupError(f"{target.name} is not running in {', '.join(containers)}")
        adopt_instance_options(target, instances)
        site = await project.site(instances, target.ports, target.opt)
        await settle_logins(target, site)
        yield site
