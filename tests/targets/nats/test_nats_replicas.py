"""On a Compose project, a run's streams are no safer than the application's. The servers are imitated."""

import contextlib
from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target_records import PlannedLoad
from splitbrain.harness.core.util.user_code import call_hook
from splitbrain.targets.nats import Nats, full_disk, preflight, streams, topology
from splitbrain.targets.nats.connection import Refused


class Servers:
    """Three servers, and a connection to them."""

    def __init__(self):
        self.configs = {}
        self.use_replicas("")

    def use_replicas(self, replicas):
        self.target = Nats(read_target_options(Nats, {"replicas": replicas}))
        self.target.planned_load = PlannedLoad("set", {}, ["set"])
        self.options = self.target.opt
        self.site = ClientSite([Node(f"n{index + 1}", index) for index in range(3)], self.options, None, "abc123")

    def add_stream(self, name, replicas, **config):
        self.configs[name] = {"name": name, "num_replicas": replicas, "subjects": [name], "storage": "file", **config}

    async def api(self, verb, request=None):
        if verb == "STREAM.LIST":
            return {"streams": [{"config": each, "state": {"messages": 0}} for each in self.configs.values()], "total": len(self.configs)}
        if verb.startswith("STREAM.INFO."):
            raise Refused(streams.STREAM_NOT_FOUND, "stream not found")
        if verb.endswith("abc123-messages"):
            self.configs[request["name"]] = request
        return {}

    async def set_up(self):
        """Return the replicas of the run's stream, and the clients' risks."""
        await self.target.read_settings(self.target.access(self.site.nodes[0], self.site))
        self.options = self.target.opt
        await streams.ensure_stream(self, self.site, "messages")
        risks = await self.target.read_client_risks(self.target.access(self.site.nodes[0], self.site))
        return self.configs["splitbrain-abc123-messages"]["num_replicas"], risks


@pytest.fixture
def servers(monkeypatch):
    servers = Servers()

    async def read_server_info(access):
        return {"jetstream": True, "cluster": "shop", "server_name": access.node.name, "version": "2.12.1"}

    for module in (preflight, topology):
        monkeypatch.setattr(module, "connect", lambda access: contextlib.nullcontext(servers))
    monkeypatch.setattr(preflight, "read_server_info", read_server_info)
    monkeypatch.setattr(preflight, "add_reach", AsyncMock(side_effect=lambda survey, *_: survey))
    return servers


@pytest.mark.parametrize(("existing", "expected"), [([], 1), ([3], 3), ([3, 1], 1), ([3, 2], 2)])
async def test_the_run_gets_the_fewest_replicas_of_any_stream_or_the_default(servers, existing, expected):
    for replicas in existing:
        servers.add_stream(f"orders{replicas}", replicas)
    survey = await servers.target.survey(servers.site)
    assert (survey.replicas, survey.fails_over) == (expected, expected > 1)
    replicas, risks = await servers.set_up()
    assert (replicas, servers.target.opt["replicas"]) == (expected, expected)
    assert [(risk.mechanisms, risk.options) for risk in risks] == ([(("outage",), ("replicas=3",))] if expected < 3 else [])


async def test_mirrors_and_the_streams_of_other_runs_are_no_model(servers):
    servers.add_stream("orders", 3)
    servers.add_stream("backup", 1, subjects=None, mirror={"name": "orders"})
    servers.add_stream("splitbrain-0a0a0a-messages", 1)
    assert await servers.set_up() == (3, [])


async def test_streams_that_the_run_does_not_imitate_are_named(servers):
    servers.add_stream("orders", 3)
    servers.add_stream("mails", 1)
    servers.add_stream("sessions", 3, storage="memory")
    safer, in_memory = (await servers.target.survey(servers.site)).warnings
    assert "-o replicas=3" in safer and "sessions" in in_memory


async def test_a_given_number_of_replicas_holds(servers):
    servers.use_replicas(3)
    servers.add_stream("orders", 1)
    assert await servers.set_up() == (3, [])


async def test_the_run_keeps_the_replicas_for_which_its_faults_were_chosen(servers):
    servers.target.planned_load = PlannedLoad("set", replicas=1)
    servers.add_stream("orders", 3)
    assert (await servers.set_up())[0] == 1


@pytest.mark.parametrize(("workload", "kinds"), [("set", ["messages"]), ("register", ["values"]), ("ack-queue", ["tasks"]), ("watch", [])])
async def test_ballast_creates_no_second_stream_with_a_leader_of_its_own(servers, monkeypatch, workload, kinds):
    run_streams = AsyncMock()
    monkeypatch.setattr(full_disk, "RunStreams", lambda access: run_streams)
    servers.target.planned_load = PlannedLoad(workload)
    if press := servers.target.full_disk_actions().press:
        await call_hook(press, servers.site.accesses(1)[0])
    assert [call.args[0] for call in run_streams.append_message.await_args_list] == kinds
