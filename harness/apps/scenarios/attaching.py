"""Attaches to the application under test, in Docker or in Kubernetes."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence

from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.containers import ContainerApplication
from splitbrain.harness.apps.scenarios.mysql_tls import note_needed_tls, withhold_tls
from splitbrain.harness.apps.scenarios.pods import PodApplication
from splitbrain.harness.apps.scenarios.stores.drivers import check_application_drivers
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.images import ensure_images
from splitbrain.harness.core.protocols.cluster import Attach, Say
from splitbrain.harness.core.util.hangup import note_interruption


@contextlib.asynccontextmanager
async def open_application(attach: Attach, run_id: str, allow: Sequence[str], offline: bool, say: Say) -> AsyncIterator[Application]:
    """Attach to the project, block its connections to the outside and intercept those between its services, for a `with` block."""
    with contextlib.ExitStack() as stack:
        application: Application
        if attach.namespace:
            application = PodApplication(attach, run_id, say)
            check_application_drivers(application)
        else:
            engine = stack.enter_context(contextlib.closing(Engine()))
            application = ContainerApplication(engine, attach, run_id)
            check_application_drivers(application)
            ensure_images(engine, None, offline, say)
        try:
            await application.open(allow)
            application.sqlite_files = await application.call("sqlite")
            await withhold_tls(application, say)
            yield application
            await note_needed_tls(application)
        except asyncio.CancelledError:
            note_interruption()  # for a run in the caller's own process
            raise
        finally:
            closing = asyncio.ensure_future(application.close())
            try:
                await asyncio.shield(closing)
            finally:
                await closing  # a first interruption may come only now, and containers may still be down
