"""Tests of the `command` fault: its environment, what is recorded, and how it is cancelled."""

import asyncio
import tomllib
from random import Random
from types import SimpleNamespace
from typing import ClassVar

import pytest

from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.decisions.target_loading import register_option_secrets
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.nemesis.fault_gate import judge_faults
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.cluster import ClusterDefaults, Completed
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.command import Command
from splitbrain.nemeses.schedule.parameters import parse_parameters
from splitbrain.nemeses.schedule.record import record_schedule
from splitbrain.nemeses.schedule.worker import NemesisWorker
from tests.nemeses.schedule_drivers import driver

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

FAULTS = {"command": Command()}


class Db(Target):
    name = "db"
    ports: ClassVar = {"client": 5432}
    options: ClassVar = {"password": Option("", "", secret=True), "user": Option("", "")}


class Cluster(ClusterDefaults):
    """Two fake nodes, on which commands return `ends` or never finish."""

    def __init__(self, ends=None):
        self.nodes = [Node("n1", 0, label="shop-db-1"), Node("n2", 1, label="shop-db-2")]
        self.ends, self.ran = ends, []

    def address(self, node):
        return f"10.0.0.{node.index + 1}"

    def listen(self, node):
        return f"127.0.0.{node.index + 1}"

    def endpoint(self, node, port):
        return "127.0.0.1", 30000 + node.index

    async def exec(self, node, argv, timeout_s, env):
        self.ran.append((node, argv, timeout_s, env))
        return self.ends if self.ends is not None else await asyncio.Event().wait()


class Plane:
    """A fake fault backend that keeps pending undo actions, as the real one does."""

    def __init__(self):
        self.owed, self.leaving = {}, []

    def owe(self, token, undo, leaving=()):
        self.owed[token] = undo
        self.leaving = list(leaving)

    async def undo(self, token):
        undo = self.owed.pop(token, None)
        return await undo() if undo is not None else {"exercised": False, "in_place": True}


async def run_command(cluster, plane=None, target="n2", **params):
    target_ = Db({"password": "hunter2", "user": "op"})
    register_option_secrets(Db, target_.opt)  # as a run does when it reads the options
    view = View(["n1", "n2"], {}, None, Random(0), 1.0, running=SimpleNamespace(target=target_), cluster=cluster)
    given = parse_parameters(FAULTS["command"], {"run": "promote", **params}, "a test", failover_s=1.0)
    invocation = Op(4, 10**9, "nemesis:0", "invoke", "command", {"line": 0, "target": target, "params": given, "name": "go"})
    return invocation, await NemesisWorker(plane or Plane(), judge_faults(FAULTS, Hazards()), view, {}).invoke(invocation)


async def test_command_gets_addresses_and_its_output_has_passwords_masked():
    cluster, plane = Cluster(Completed(0, "connected with hunter2\n", "")), Plane()
    _, done = await run_command(cluster, plane)
    assert (done.type, done.value["over"], done.value["nodes"]) == ("ok", True, ["n2"])
    assert done.value["evidence"]["nodes"]["n2"] == {"code": 0, "out": "connected with ***\n", "err": "", "in_place": True}
    ((node, argv, limit_s, env),) = cluster.ran
    assert (node, argv, limit_s, plane.owed, plane.leaving) == ("n2", ["/bin/sh", "-c", "promote"], 10.0, {}, ["n2"])
    assert env == {
        "SPLITBRAIN_NODE": "n2",
        "SPLITBRAIN_NAME": "shop-db-2",
        "SPLITBRAIN_ADDRESS": "127.0.0.2",
        "SPLITBRAIN_PORT": "5432",
        "SPLITBRAIN_NODES": "n1 n2",
        "SPLITBRAIN_ADDRESS_n1": "10.0.0.1",
        "SPLITBRAIN_ADDRESS_n2": "127.0.0.2",
    }


async def test_command_beside_the_nodes_gets_no_forwarders_address_without_its_port():
    cluster = Cluster()
    cluster.container = lambda node: f"shop-{node}"
    _, done = await run_command(cluster, where="beside", run="echo $SPLITBRAIN_ADDRESS_n1")
    assert done.value["evidence"]["nodes"]["n2"]["out"] == "n1.invalid\n"


async def test_command_beside_the_nodes_gets_client_addresses():
    run = "echo $SPLITBRAIN_NAME $SPLITBRAIN_ADDRESS:$SPLITBRAIN_PORT"
    _, done = await run_command(Cluster(), target="all", where="beside", run=run)
    outputs = {node: end["out"] for node, end in done.value["evidence"]["nodes"].items()}
    assert outputs == {"n1": "shop-db-1 127.0.0.1:30000\n", "n2": "shop-db-2 127.0.0.1:30001\n"}


async def test_failed_command_is_reported_and_still_recorded_for_replay():
    invocation, done = await run_command(Cluster(Completed(1, "", "no\x1b[2J\nhunter2 is wrong\n")))
    assert (done.type, done.error) == ("fail", "exit code 1 in n2; last output: *** is wrong")
    invocation.index, done.index = 4, 5
    (line,) = tomllib.loads(record_schedule([invocation, done], 0, FAULTS))["line"]
    assert line == {"name": "go", "at": "1s", "fault": "command", "target": ["n2"], "run": "promote"}


async def test_end_of_run_cancels_a_command():
    cluster, plane = Cluster(), Plane()
    running = asyncio.ensure_future(run_command(cluster, plane))
    while not cluster.ran:
        await asyncio.sleep(0)
    assert (await plane.undo("4"))["in_place"]
    _, done = await running
    assert done.type == "info" and done.error.startswith("it was killed at the end of the run, after ")


@pytest.mark.parametrize(
    ("nemesis", "text", "says"),
    [
        ([], '[[line]]\nat = 1\nfault = "command"', '1: the fault "command" needs a command'),
        ([], '[[line]]\nat = 1\nfault = "command"\nrun = "x"\nwhere = "moon"', "where = 'moon' is not a valid value"),
        ([], '[[line]]\nat = 1\nfault = "command"\nrun = "x"\nlimit = "2h"', "limit = '2h' is out of range"),
        ([], '[[line]]\nat = 1\nfault = "command"\nrun = ["x"]', r"run = \['x'\] is not text"),
        (["command"], "", "a command cannot be used in a random schedule"),
    ],
)
def test_invalid_command_line_is_refused(tmp_path, nemesis, text, says):
    with pytest.raises(UsageError, match=says):
        driver(tmp_path, text, nemesis=nemesis)


def test_schedule_lists_its_commands(tmp_path):
    text = '[[line]]\nat = 1\nfault = "kill"\n[[line]]\nat = "2s"\nname = "go"\nfault = "command"\ntarget = "n1|n2"\nrun = "a | b"'
    (command,) = driver(tmp_path, text).commands
    assert command == {
        "line": 2,
        "name": "go",
        "target": "n1|n2",
        "run": "a | b",
        "where": "node",
        "limit": 10.0,
        "leaves": "",
        "promised": False,
    }


@pytest.mark.parametrize(
    ("output", "lacks_shell"),
    [
        ('OCI runtime exec failed: exec failed: exec: "/bin/sh": stat /bin/sh: no such file or directory: unknown', True),
        ("crun: executable file `/bin/sh` not found in $PATH: No such file or directory", True),
        ("/bin/sh: 1: promote: not found", False),
    ],
)
async def test_an_image_without_a_shell_is_told_from_a_missing_program(output, lacks_shell):
    _, completion = await run_command(Cluster(Completed(126, output, "")))
    assert ('where = "beside"' in str(completion.error)) is lacks_shell
