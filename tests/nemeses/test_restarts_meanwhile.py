"""A container that has exited after its restart while a node was away: only a job may stay down."""

import asyncio
from types import SimpleNamespace

import pytest

from splitbrain.harness.core.protocols.restarts import Sighting
from splitbrain.harness.core.records.absences import Comeback, Restarts
from splitbrain.harness.core.records.restarts import Host, HostedContainer
from splitbrain.nemeses.shared.restarts_meanwhile import RestartsMeanwhile


class Restarter:
    """Its one container is down until it is started by hand."""

    def __init__(self, seen):
        self.seen, self.recorded = seen, None

    async def observe(self, names):
        return dict.fromkeys(names, self.seen)

    async def start_by_hand(self, token, names):
        self.seen = Sighting(True, is_ready=True)

    def record_restarts(self, restarts):
        self.recorded = restarts


async def serves(node, limit_s):
    return ""


@pytest.mark.parametrize(
    ("seen", "is_tested", "afterwards"),
    [
        (Sighting(False), False, "finished"),
        (Sighting(False, code=1), False, "down"),
        (Sighting(False, has_listened=True), False, "down"),
        (Sighting(False), True, "down"),
    ],
)
def test_a_job_that_finishes_is_not_down_and_does_not_run_again(seen, is_tested, afterwards):
    restarter, host = Restarter(seen), Host({"seed": HostedContainer("seed", node="n3", is_tested=is_tested, uses_store=True)})
    target = SimpleNamespace(opt={"ready_timeout": 1}, options={})
    running = SimpleNamespace(cluster=SimpleNamespace(run_id="abc", is_hurried=False), target=target, serves=serves)
    asyncio.run(RestartsMeanwhile(restarter, running, host, Restarts(1, ["n1"], False, [Comeback("seed", "n3")])).finish())
    assert [comeback.afterwards for comeback in restarter.recorded.comebacks] == [afterwards]
    assert restarter.seen.is_running == (afterwards == "down")
