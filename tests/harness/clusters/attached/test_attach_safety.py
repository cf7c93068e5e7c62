"""Tests that an attached run leaves shared links alone, and never executes names as commands. No Engine and no nodes."""

import contextlib
import json
from types import SimpleNamespace

import pytest
from docker.errors import NotFound

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.clusters.docker.attached.attach import find_nodes
from splitbrain.harness.clusters.docker.engine.helper import agent_argv
from splitbrain.harness.clusters.docker.network.inspector import ContainerSnapshot, _writable_mounts
from splitbrain.harness.clusters.docker.nodes.nodes import REMOVED, NodeContainers
from splitbrain.harness.core.errors import SetupError, Unsupported, UsageError
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols.cluster import Attach, NodeLocation
from splitbrain.harness.core.protocols.site import Node

EVIL = "a'; touch /tmp/splitbrain-evil; $(touch /tmp/splitbrain-evil) `x` \"\n"
EFFECTS = ("links", "shape:delay", "reset", "flap", "dns", "pause")


class Host:
    """Two nodes, of which n2 uses its host's network."""

    run_id, links, nodes = "t", None, ()

    async def place(self, node):
        return NodeLocation([7], "", [("net", "10.0.0.1")], not_its="" if node == "n1" else "it uses the host's network")


def plane(calls):
    made = AgentBackend(Host(), lambda *_: None, lambda line: None)
    made._mechanisms = {effect: Mechanism(effect, "m") for effect in EFFECTS}

    async def call(do, **fields):
        calls.append(do)
        return {"mechanism": "m", "in_place": True, "nodes": {}, "pairs": []}

    made._call = call
    return made


@pytest.mark.parametrize(
    "strike",
    [
        lambda p: p.cut("1", [("n1", "n2")]),
        lambda p: p.shape("1", [("n2", "n1")], delay_ms=5.0),
        lambda p: p.reset("1", [("n1", "n2")]),
        lambda p: p.flap("1", [("n1", "n2")], 0.1, 0.1),
        lambda p: p.dns("1", ["n2"]),
    ],
    ids=["cut", "shape", "reset", "flap", "dns"],
)
async def test_link_faults_on_the_host_network_never_reach_the_agent(strike):
    calls = []
    with pytest.raises(Unsupported, match="n2: it uses the host's network"):
        await strike(plane(calls))
    assert calls == []


async def test_node_on_the_host_network_can_still_be_paused():
    calls = []
    assert (await plane(calls).pause("1", ["n2"]))["in_place"] and calls == ["pause"]


@pytest.mark.parametrize(
    ("seen", "says"),
    [
        ({"on_host": True, "guest_of": ""}, "the host's network"),
        ({"on_host": False, "guest_of": "c9" * 32}, "not a node"),
        ({"on_host": False, "guest_of": "c1"}, ""),  # shared with a node: the links belong to both
        ({"on_host": False, "guest_of": ""}, ""),
        ({"on_host": False, "guest_of": "", "addresses": ()}, "it has no network"),
        ({"on_host": False, "guest_of": "", "addresses": (), "running": False}, ""),  # it is down
    ],
)
def test_shared_links_are_explained(seen, says):
    nodes = SimpleNamespace(snapshots={"n1": SimpleNamespace(container="c1")}, _by_name={"n1": SimpleNamespace(label="web-1")})
    why = NodeContainers.explain_shared_links(nodes, SimpleNamespace(**{"running": True, "addresses": [("net", "10.0.0.1")], **seen}))
    assert (says in why) if says else why == ""


def test_volumes_come_before_host_folders():
    mounts = [("bind", "/app", True), ("volume", "/var/lib/db", True), ("volume", "/etc/ro", False), ("volume", "/extra", True)]
    shown = [{"Type": kind, "Destination": where, "RW": writable} for kind, where, writable in mounts]
    assert _writable_mounts(shown) == ("/extra", "/var/lib/db", "/app")


def test_user_supplied_names_are_never_part_of_a_command():
    argv = agent_argv("ab12", {"splitbrain.attached": EVIL}, [EVIL])
    assert all("touch" not in part for part in json.loads(argv[-1])["command"])


def test_labels_with_shell_syntax_are_only_compared():
    def container(name, **labels):
        return {"Names": [f"/{name}"], "Id": name * 12, "State": "running", "Labels": labels}

    api = SimpleNamespace(containers=lambda all: [container("web-1", note=EVIL), container("db-1", note="other")])

    class Engine:
        def __init__(self):
            self.api = api

        def translate_errors(self, what):
            return contextlib.nullcontext()

    found = find_nodes(Engine(), Attach(label=f"note={EVIL}"))
    assert [node.label for node in found] == ["web-1"]
    with pytest.raises(UsageError):
        find_nodes(Engine(), Attach(containers=(EVIL,)))


def test_removed_container_counts_as_down_and_may_be_recreated(tmp_path):
    """During `docker compose up --force-recreate` the container is briefly missing, and that must not end the run."""
    there = ContainerSnapshot("c1", True, False, 7, None, "running", False, (), {}, {}, False, "")
    answers = [there, NotFound("no such container"), there]

    def look(name):
        found = answers.pop(0)
        if isinstance(found, Exception):
            raise found
        return found

    node, engine = Node("n1", 0, label="web-1"), SimpleNamespace(translate_errors=lambda what: contextlib.nullcontext())
    nodes = NodeContainers(engine, [node, Node("n2", 1, label="web-2")], None, None, tmp_path, None)
    nodes._inspector = SimpleNamespace(inspect=look)
    assert nodes.inspect(node).running
    gone = nodes.inspect(node)
    assert (gone.running, gone.netns, gone.detail) == (False, "", REMOVED)
    assert nodes.inspect(node).running
    answers[:] = [NotFound("no such container")] * 2
    with pytest.raises(SetupError, match="was removed from outside the run"):
        nodes.start(node)
    nodes.snapshots.clear()
    with pytest.raises(NotFound):  # a container that never existed is an error
        nodes.inspect(node)
