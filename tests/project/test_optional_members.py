"""Extensions that inherit from nothing, and lack the optional members of their protocol, get the defaults."""

import copy
import json
import runpy
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.clients.relay_control import RelayedSite
from splitbrain.harness.clusters.local.cluster import LocalCluster
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.nemesis.fault import Fault, FaultDefaults, load_fault_class
from splitbrain.harness.core.protocols.cluster import AgentHost, Cluster, ClusterDefaults, HostDefaults, LinkController
from splitbrain.harness.core.protocols.optional import with_defaults
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.store.resolve import load_cluster_class
from splitbrain.nemeses.shared.node_by_node import delete_pods

TOP = Path(__file__).resolve().parents[2]
# It has only the members that the first release required, of a cluster and of an agent's host. The local cluster does the work.
OLD_CLUSTER = """
from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.clusters.local.cluster import LocalCluster

REQUIRED = '''nodes options run_id links up start kill stop status runs become exec put get address listen endpoint data conf program file
describe down agent_argv place'''.split()

class Old:
    name, keeps = "old", False
    enclose, diagnose, prepare = LocalCluster.enclose, LocalCluster.diagnose, LocalCluster.prepare

    def __init__(self, spec):
        local = LocalCluster(spec)
        vars(self).update({name: getattr(local, name) for name in REQUIRED})
        self.plane = local.plane = AgentBackend(self, spec.emit, spec.say)

    @classmethod
    def heal_leftovers(cls, everyone, say):
        return 0, 0
"""
OLD_FAULT = """
import splitbrain as sb

class Nap:
    name, title, effect, params = "nap", "pauses a node", "pause", {}

    def draw(self, rng, nodes, failover_s):
        return "one", {}

    async def inject(self, plane, token, targets, params, view):
        evidence = await plane.pause(token, targets)
        return await sb.proved(plane, token, {"in_place": evidence["in_place"], "own": "key", "nodes": evidence["nodes"]})

    async def heal(self, plane, token):
        return await sb.undone(plane, token)
"""


def write_extensions(folder):
    for name, text in (("old_cluster.py", OLD_CLUSTER), ("old_fault.py", OLD_FAULT)):
        (folder / name).write_text(text)
    return str(folder / "old_cluster.py"), str(folder / "old_fault.py")


def test_classes_are_completed_where_they_are_loaded(tmp_path):
    cluster_file, fault_file = write_extensions(tmp_path)
    cluster, fault = load_cluster_class(cluster_file), load_fault_class(fault_file)()
    assert (cluster.name, cluster.holds, cluster.list_live_runs(), cluster.heal_run("ab", print)) == ("old", False, (), (0, 0))
    assert (fault.name, fault.instant, fault.needs({}), fault.nonsense({}), fault.in_turn({})) == ("nap", False, (), "", False)
    assert load_cluster_class("local") is LocalCluster


def test_own_members_come_first_however_they_are_provided():
    class Delegating:
        def __getattr__(self, name):
            return getattr(SimpleNamespace(fall_with=lambda nodes: ({"n2": "it shares a namespace"}, {})), name)

    own = Delegating()
    host = with_defaults(own, HostDefaults)
    assert host.fall_with(["n1"])[0] == {"n2": "it shares a namespace"} and not host.finished
    own.finished = {"n3"}
    assert host.finished == {"n3"} and isinstance(host, Delegating)
    with pytest.raises(AttributeError, match="place"):
        host.place("n1")


def test_an_extension_is_not_given_attributes_that_it_does_not_know():
    @dataclass(frozen=True)
    class Frozen:
        name: str = "frozen"

    without, own = with_defaults(Frozen, ClusterDefaults)(), SimpleNamespace(needs_tidying=True)
    without.needs_tidying = with_defaults(own, ClusterDefaults).needs_tidying = False
    assert without.needs_tidying is own.needs_tidying is False and not hasattr(Frozen, "needs_tidying")


def test_a_completed_extension_can_be_copied():
    copied = copy.deepcopy(with_defaults(SimpleNamespace(long=True), FaultDefaults))
    assert copied.long and not copied.instant


def test_the_named_endpoint_of_a_plain_site_still_leads_through_the_relay():
    site = RelayedSite(SimpleNamespace(endpoint=lambda node, port: ("node", port)), lambda *_: ("relay", 1), "n1")
    access = Access(Node("n1", 0), site, {"user": "u"}, 1.0)
    assert access.named_endpoint(80) == ("relay", 1) and access.connection_options == {"user": "u"}


async def test_a_backend_without_pods_refuses_to_delete_them():
    with pytest.raises(Unsupported, match="only the pods"):
        await delete_pods(SimpleNamespace(), ["n1"], 1.0)


@pytest.mark.parametrize(
    ("code", "is_probe"),
    [
        ('getattr(cluster, "fragile", ())', True),
        ('hasattr(self._links, "find_bypasses")', True),
        ('getattr(self.faults[line.fault], "long", False)', True),
        ('getattr(\n    self._backend.host,\n    "whose", None)', True),
        ('getattr(error, "strerror", None)', False),
        ("getattr(self._site, name)", False),
    ],
)
def test_lint_recognizes_probes(code, is_probe):
    assert bool(runpy.run_path(str(TOP / ".ci" / "house.py"))["PROBE"].search(code)) is is_probe


@pytest.mark.cluster
@pytest.mark.slow
def test_a_run_with_a_cluster_and_a_fault_that_have_only_the_required_members(tmp_path):
    cluster_file, fault_file = write_extensions(tmp_path)
    options = ["--cluster", cluster_file, "--nemesis", f"{fault_file},kill", "--time-limit", "10", "--seed", "1"]
    command = [sys.executable, "-P", "-m", "splitbrain", "run", "quorum_store", *options, "--store", str(tmp_path / "store")]
    done = subprocess.run(command, capture_output=True, text=True, timeout=200)
    assert done.returncode == 0, done.stdout + done.stderr
    faults = json.loads((tmp_path / "store" / "latest" / "results.json").read_text())["coverage"]["faults"]
    assert faults["nap"]["exercised"] and faults["kill"]["exercised"]
    assert '"own":"key"' in (tmp_path / "store" / "latest" / "history.jsonl").read_text().replace(" ", "")


def test_a_default_does_not_hide_the_member_of_a_mixin():
    class Mixin:
        instant = True

        def needs(self, params):
            return ["disk"]

    class Mine(Fault, Mixin):
        name = "mine"

    assert (Mine().instant, Mine().needs({}), Mine().long) == (True, ["disk"], False)


@pytest.mark.parametrize(("protocol", "member"), [(Cluster, "fragile"), (AgentHost, "shared"), (LinkController, "lossy")])
def test_no_default_of_a_cluster_hides_the_member_of_a_mixin(protocol, member):
    mixin = type("Mixin", (), {member: "mixin"})
    assert getattr(type("Mine", (protocol, mixin), {}), member) == "mixin"
    assert getattr(type("Mine", (protocol, mixin), {member: "own"}), member) == "own"


def test_a_mixin_wins_over_two_defaults_and_keeps_its_class_methods():
    class Mixin:
        traces_calls = True

        @classmethod
        def list_live_runs(cls):
            return [cls.__name__]

    class Mine(Cluster, AgentHost, Mixin):
        pass

    assert (Mine.traces_calls, Mine.list_live_runs(), Mine.holds) == (True, ["Mine"], False)
