"""Wires the parts of a load to a fake system, as the orchestrator does to a real one."""

import asyncio
import contextlib
from types import SimpleNamespace
from unittest.mock import patch

from splitbrain.harness.core.decisions.readiness import await_recovery
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.cluster import ClusterDefaults
from splitbrain.harness.core.protocols.optional import with_defaults
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.run.load import assembly
from splitbrain.harness.run.load.assembly import LoadInputs, assemble_load
from splitbrain.harness.run.load.driver import drive_load
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.store.events import EventLog


def make_running(target, nodes, plane, **members):
    """Return the target on a cluster of these nodes, which has these further members."""
    cluster = with_defaults(SimpleNamespace(nodes=nodes, plane=plane, **members), ClusterDefaults)
    return Running(target, cluster, lambda name: Access(next(node for node in nodes if node.name == name), cluster, target.opt, 1.0))


class FakeLoad:
    """One load, ready to be driven. `said` has the lines that it printed, and `settle_s` replaces the time that it takes to settle."""

    def __init__(self, folder, plan, running, workload, settle_s=None, events=None, application=None):
        self.events, self.stop, self.said = events or EventLog(folder / "events.jsonl"), asyncio.Event(), []
        load_target = application.running.target if application else None
        setup = Setup(plan, running.target, type(workload), {}, ClusterDefaults, running.names, application=load_target)
        view = SimpleNamespace(on_op=lambda op: None, say=self.said.append, stale_reads=SimpleNamespace(first=None))

        def await_nodes():
            return await_recovery(*running, self.events, folder / "logs")

        self.inputs = LoadInputs(setup, running, workload, self.events, view, folder, self.stop, await_nodes, application=application)
        with patch.object(assembly, "choose_settle_s", return_value=settle_s) if settle_s else contextlib.nullcontext():
            self.parts = assemble_load(self.inputs)

    async def drive(self):
        """Run all phases, and return the events."""
        await drive_load(self.inputs, self.parts)
        return self.events.log.for_users()
