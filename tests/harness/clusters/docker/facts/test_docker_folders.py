"""Tests what Docker reports about a container's writable folders, and what that means for damage faults. No Engine."""

import contextlib
import json
from types import SimpleNamespace

import pytest

from splitbrain.harness.cli.diagnostics.manual_fault import FaultResult
from splitbrain.harness.cli.diagnostics.view import FaultView
from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.clusters.docker.cleanup.damage import describe_damage, record_damage
from splitbrain.harness.clusters.docker.facts.folders import describe_folders
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.protocols.cluster import NodeLocation
from splitbrain.harness.core.protocols.site import Node
from splitbrain.nemeses.bit_flip import BitFlip

EARLY, LATER = "2024-05-01T10:00:00.5Z", "2024-05-01T11:00:00Z"


def volume(name, to, **more):
    return {"Type": "volume", "Name": name, "Source": "", "Destination": to, "RW": True, **more}


def bind(source, to, **more):
    return {"Type": "bind", "Source": source, "Destination": to, "RW": True, **more}


class Engine:
    """A fake Engine. `containers` maps names to mounts; `state`, `policy` and `labels` override those of single containers."""

    def __init__(self, containers, state=None, volumes=None, declared=(), project=""):
        self.api, self.made = self, []
        self._containers, self._state, self._volumes = containers, state or {}, volumes or {}
        self._declared, self._project = declared, project

    def translate_errors(self, what):
        return contextlib.nullcontext()

    def info(self):
        return {"DockerRootDir": "/var/lib/docker"}

    def volumes(self):
        names = {each["Name"] for mounts in self._containers.values() for each in mounts if each["Type"] == "volume"}
        listed = [
            {"Name": name, "Mountpoint": f"/var/lib/docker/volumes/{name}/_data", "Options": self._volumes.get(name)} for name in names
        ]
        return {"Volumes": listed}

    def containers(self, all):
        return [{"Id": name, "Labels": {}, "Mounts": mounts} for name, mounts in self._containers.items()]

    def inspect_container(self, name):
        state = {"Status": "running", "Pid": 7, "ExitCode": 0, "StartedAt": LATER, "FinishedAt": "", **self._state.get(name, {})}
        labels = {"com.docker.compose.project.working_dir": self._project}
        return {"Name": f"/{name}", "State": state, "HostConfig": {}, "Config": {"Labels": labels}, "Image": "i"}

    def inspect_image(self, image):
        return {"Config": {"Volumes": {path: {} for path in self._declared}}}

    def create_volume(self, name, labels):
        self.made.append(labels)


def folder(mounts, others=None, **more):
    """Return the description of the first folder of a container with these mounts, given the other containers."""
    found = describe_folders(Engine({"db": mounts, **(others or {})}, **more), {"n1": "db"})
    return found["n1"]["folders"][0]


@pytest.mark.parametrize(
    ("mount", "other"),
    [
        (volume("v", "/data"), volume("v", "/backup", RW=False)),
        (bind("/srv/shop/data", "/data"), bind("/srv/shop", "/all")),
        (bind("/srv/shop/data", "/data"), bind("/srv/shop/data/one", "/one")),
        (volume("v", "/data"), bind("/var/lib/docker/volumes/v/_data", "/look")),
        (volume("v", "/data"), volume("same", "/data")),  # both are one folder of the host
    ],
)
def test_other_containers_that_mount_a_folder_are_named(mount, other):
    options = {"o": "bind", "type": "none", "device": "/srv/shop/data"}
    shared = {"v": options, "same": options} if other.get("Name") == "same" else {}
    assert folder([mount], {"web": [other], "else": [volume("w", "/data")]}, volumes=shared)["names"] == ["web"]


def test_init_container_does_not_count_as_sharing():
    others = {"prepare": [volume("v", "/data")]}
    ended = {"Status": "exited", "Pid": 0, "StartedAt": "2024-05-01T09:59:58.123456789Z", "FinishedAt": EARLY}
    assert folder([volume("v", "/data")], others, state={"prepare": ended})["names"] == []
    served = {**ended, "StartedAt": "2024-04-30T10:00:00Z"}  # for a day, and was stopped
    for still in ({**ended, "ExitCode": 1}, {**ended, "FinishedAt": "2024-05-01T12:00:00Z"}, {"Status": "created", "Pid": 0}, served):
        assert folder([volume("v", "/data")], others, state={"prepare": still})["names"] == ["prepare"]


def test_container_that_mounts_the_whole_host_does_not_count_as_sharing():
    others = {"monitor": [bind("/", "/rootfs", RW=False), bind("/sys", "/sys")]}
    found = describe_folders(Engine({"db": [volume("v", "/data")], **others}), {"n1": "db"})["n1"]
    assert found["folders"][0]["names"] == [] and found["others"] == {"monitor": [7, ["/rootfs"]]}


@pytest.mark.parametrize(
    "path", ["/data", "/var/lib/postgresql/data", "/kv", "/tmp/kafka-logs", "/home/yugabyte/yb_data", "/data/configdb"]
)
def test_volume_at_a_data_path_holds_data(path):
    assert folder([volume("v", path)]) == {"path": path, "what": "the volume v", "host": False, "names": [], "why": ""}


@pytest.mark.parametrize(
    "path", ["/etc/kafka/secrets", "/app/node_modules", "/var/run/postgresql", "/certs", "/home/me", "/app", "/usr/src/app", "/app/logs"]
)
def test_volume_at_a_non_data_path_holds_no_data(path):
    assert "not a usual data directory" in folder([volume("v", path)])["why"]


@pytest.mark.parametrize(
    ("source", "path", "says"),
    [
        ("/srv/shop/n1", "/data", ""),
        ("/srv/shop/n1", "/var/lib/etcd", ""),
        ("/srv/shop/n1", "/declared", ""),
        ("/srv/shop/n1", "/notes", "nothing marks it as a data directory"),
        ("/home/me", "/data", "a system or home folder"),
        ("/etc/shop", "/data", "a system or home folder"),
        ("/var/lib/docker", "/data", "a system or home folder"),
        ("/", "/data", "a system or home folder"),
        ("/srv/shop", "/data", "the whole project"),
        ("/srv/shop/tests", "/app/tests/data", "not a usual data directory"),
    ],
)
def test_host_folder_holds_data_only_if_something_indicates_it(source, path, says):
    found = folder([bind(source, path)], declared=["/declared"], project="/srv/shop")
    assert found["what"] == f"the folder {source} of its host"
    assert says in found["why"] if says else found["why"] == ""


class Host:
    """Three containers whose files, according to the agent, are shared."""

    run_id, links, noted = "t", None, ()
    nodes = tuple(Node(f"n{i}", i - 1, label=f"s{i}") for i in (1, 2, 3))

    async def place(self, node):
        return NodeLocation([7], "", [], root="/proc/7/root", data="/data")

    async def whose(self, nodes):
        return {node: {"folders": [], "others": {}} for node in nodes}

    async def note_damage(self, files):
        self.noted = files


def plane(calls, **opened):
    made = AgentBackend(Host(), lambda *_: None, lambda line: None)
    made._mechanisms = {"disk:damage": Mechanism("disk:damage", "m")}

    async def call(do, **fields):
        calls.append(do)
        if do == "disk_open":
            assert all("whose" in place for place in fields["nodes"].values())
            return {"nodes": {node: {"in_place": True, **opened} for node in fields["nodes"]}}
        damage = [{"act": ["flip", "/logs/a", 1, 2], "changed": 1}, {"act": ["flip", "/logs/b", 1, 2], "changed": 0}]
        shown = {"in_place": True, "damage": damage, "damaged": ["/logs/a"]}
        return {"in_place": True, "nodes": {node: dict(shown) for node in fields.get("nodes", {})}}

    made._call = call
    return made


async def flip(on, running=None, **params):
    async def nobody():
        return ()

    from random import Random

    view = View(["n1", "n2", "n3"], {}, nobody, Random(1), 1.0, running=running)
    return await BitFlip().inject(on, "1", ["n1"], {**BitFlip.params, "service": "alive", **params}, view)


async def test_damage_is_refused_before_anything_is_changed():
    calls = []
    with pytest.raises(Unsupported, match=r"n1 \(s1\): it has no volume"):
        await flip(plane(calls, refused="it has no volume"))
    assert calls == ["disk_open"]


async def test_shared_files_count_for_every_node_that_has_them():
    calls = []
    with pytest.raises(Unsupported, match=r"n1, n2, n3, which share these files, .* minority"):
        await flip(plane(calls, shared=["s2", "s3"]), running=object())
    assert calls == ["disk_open", "disk_close"]
    with pytest.raises(Unsupported, match="separate copies"):
        await flip(plane(calls, shared=["s2"]), layout="helix")
    on = plane(calls, shared=["s2", "s3"])
    outcome = await flip(on)  # A manual fault has no verdict that needs intact copies, so a path that the user named may be damaged.
    shown = outcome.evidence["nodes"]["n1"]
    assert (outcome.result, shown["damaged"], shown["shared"]) == ("injected", ["/logs/a"], ["s2", "s3"])
    assert on.host.noted == on._disks.damaged == {"n1": ["/logs/a"]}
    with pytest.raises(Unsupported, match="minority"):
        await flip(on)  # more damage would reach the others once more


def test_manual_fault_lists_the_files_that_stay_damaged(capsys):
    told_by_hand = FaultResult("bit_flip", {"n1": "web-1"}, healed=True, damaged={"n1": ["/logs/a", "/logs/\x1b[2Jb"]})
    FaultView(text_only=True).show_result(told_by_hand)
    assert capsys.readouterr().out == "healed, but damaged files stay damaged: web-1: /logs/a, /logs/\\x1b[2Jb\n"


def test_heal_after_a_killed_run_reports_the_damage():
    engine = Engine({})
    record_damage(engine, {"splitbrain.run": "ab12"}, {"web-1": ["/logs/a"]})
    record_damage(engine, {"splitbrain.run": "ab12"}, {"web-1": ["/logs/b"], "web-2": [f"/d/{number}" for number in range(1000)]})
    says = describe_damage([{"other": "label"}, *engine.made])
    assert says.startswith("damaged files stay damaged: web-1: /logs/a, /logs/b; web-2: /d/0, ") and describe_damage([{"a": "b"}]) == ""
    assert all(len(json.dumps(labels)) < 20_000 for labels in engine.made)


def test_engine_is_not_queried_for_created_containers():
    from splitbrain.harness.clusters.docker.cluster import DockerCluster

    with pytest.raises(StopIteration):
        DockerCluster.whose(SimpleNamespace(spec=SimpleNamespace(attach=None)), ["n1"]).send(None)
