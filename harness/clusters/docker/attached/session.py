"""Access to a project's system for a command that writes test data, but injects no faults and so needs no agent.

As in a run, the target's preflight check comes first, a record tells `splitbrain heal` about the data, and the data is removed at the end.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import AsyncIterator

from splitbrain.harness.clusters.attached import run_data
from splitbrain.harness.clusters.docker.attached.project import open_detected_nodes
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.nodes import record
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.protocols.target import Target


@contextlib.asynccontextmanager
async def open_project_session(attach: Attach, target: Target, run_id: str) -> AsyncIterator[ClientSite]:
    """Yield a site with the target's data nodes, and remove the run's data afterwards. Raise SetupError if some may be left."""
    async with open_detected_nodes(attach, target) as site:
        site.run_id = run_id
        await target.preflight(site)
        with contextlib.closing(Engine()) as engine:
            with engine.translate_errors("recording the attached containers"):
                label = run_data.cleanup_label(target, run_id, keep=False)
                record.write_record(engine, run_id, os.getpid(), [node.label for node in site.nodes], label)
            try:
                yield site
            finally:
                if left := (await run_data.remove_run_data(target, site, run_id))[1]:
                    raise SetupError(left, "everything else is unchanged", f"when the system answers again, run `splitbrain heal {run_id}`")
                with engine.translate_errors("removing the run's record"):
                    record.remove_record(engine, run_id)
