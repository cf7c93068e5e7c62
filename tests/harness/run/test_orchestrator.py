"""A failed set-up reports correctly what happened to the cluster, and never claims that the user's own cluster was removed."""

import asyncio

import pytest

from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.events.cluster import ClusterDescribed
from splitbrain.harness.core.protocols.cluster import ClusterDefaults, Status
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.run import orchestrator
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.store.plan import Plan

ATTACHED = {"containers": ["web-1"]}


class NeverReady(Target):
    """A target that never becomes ready."""

    name = "never"

    async def ready(self, access):
        return "refused"


class Cluster(ClusterDefaults):
    """A fake cluster. `ends` is an exception for `down` to raise, or the seconds that it takes."""

    keeps, ends = True, None

    def __init__(self, spec):
        self.nodes, self.options = list(spec.nodes) or [Node("n1", 0, label="web-1")], spec.options

    async def up(self):
        pass

    async def start(self, nodes):
        pass

    async def status(self, node):
        return Status(True)

    def describe(self):
        return ClusterDescribed("fake")

    async def down(self, keep=False):
        if isinstance(self.ends, Exception):
            raise self.ends
        await asyncio.sleep(self.ends or 0)


def run_failing_setup(monkeypatch, folder, cluster, **plan):
    monkeypatch.setattr(orchestrator, "DOWN_LIMIT_S", 0.05)
    monkeypatch.setenv("SPLITBRAIN_SLOWDOWN", "1")
    made = Plan("never", workload="register", nodes=1, concurrency="1", **plan)
    nodes = [] if made.attach else ["n1"]
    setup = Setup(made, NeverReady({"ready_timeout": 0.1, "T": None}), Workload, {}, cluster, nodes)
    with pytest.raises(SetupError) as found:
        asyncio.run(orchestrator._Orchestrator(setup, folder, "ab12cd", True).run())
    return str(found.value)


@pytest.mark.parametrize(
    ("plan", "holds", "says"),
    [
        ({}, False, "the cluster is removed"),
        ({"keep": True}, False, "the cluster stays up because of --keep"),
        ({"keep": True}, True, "the cluster is removed"),  # it ends with the command
        (ATTACHED, False, "the attached containers are left as they were"),
        ({**ATTACHED, "keep": True}, False, "the attached containers are left as they were"),
    ],
    ids=["made", "kept", "kept as long as the command", "attached", "attached, --keep"],
)
def test_readiness_timeout_reports_what_happened_to_the_cluster(monkeypatch, tmp_path, plan, holds, says):
    text = run_failing_setup(monkeypatch, tmp_path, type("Other", (Cluster,), {"holds": holds}), **plan)
    node = "web-1" if "containers" in plan else "n1"
    assert f"{node} was not ready within 0.1 s" in text and f"; {says}." in text
    assert ("removed" in text) == ("removed" in says)


@pytest.mark.parametrize(
    ("plan", "says"),
    [({}, "the cluster was not removed within 0.05 s"), (ATTACHED, "the run's helper resources were not removed within 0.05 s")],
    ids=["made", "attached"],
)
def test_failed_removal_is_not_reported_as_removed(monkeypatch, tmp_path, capsys, plan, says):
    text = run_failing_setup(monkeypatch, tmp_path, type("Slow", (Cluster,), {"ends": 9}), **plan)
    assert f"; {says}." in text and "is removed" not in text
    assert f"{says}.\nhint: splitbrain heal" in capsys.readouterr().err
    text = run_failing_setup(monkeypatch, tmp_path, type("Refused", (Cluster,), {"ends": SetupError("a volume is in use")}), **plan)
    assert "see above" in text and "a volume is in use" in capsys.readouterr().err
