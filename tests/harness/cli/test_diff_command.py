"""Tests `splitbrain diff`: planted differences between live nodes are found, a repair removes them, and stopped nodes are reported."""

import asyncio
import json
import os
import secrets
import signal
from contextlib import nullcontext

import pytest

from splitbrain.harness.cli.app import main
from splitbrain.harness.cli.commands.diff_command import DiffOptions, _compare
from splitbrain.harness.clusters.docker.attached.read_only import open_containers
from splitbrain.harness.clusters.docker.cleanup.removal import remove_run
from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.clusters.docker.engine.engine import LABEL, Engine, run_labels
from splitbrain.harness.clusters.docker.engine.images import recipe_tag
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.plan import Plan, write_plan
from splitbrain.targets.etcd import Etcd
from splitbrain.targets.quorum_store import QuorumStore
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.lab import Lab, LoopbackSite
from tests.harness.fake_replicas import NODES, Held
from tests.harness.runs import splitbrain, start_command, wait_for_phase

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

LAX = {"mode": "lww", "r": 1, "w": 1}


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (["quorum_store"], "no nodes are given"),
        (["quorum_store", "h1,h2", "--compose", "x"], "the nodes are given in more than one way"),
        (["quorum_store", "h1,h 2"], "'h 2' is not an address"),
        (["quorum_store", "h1:99999"], "'h1:99999' is not an address"),
        (["quorum_store", "h1,h1"], "an address is given twice"),
        (["quorum_store", "h1"], "a single node cannot be compared"),
        (["quorum_store", "h1,h2", "--for", "soon"], "--for soon is not a valid duration"),
        (["quorum_store", "h1,h2", "--for", "1s", "--watch"], "--for and --watch cannot be combined"),
        (["quorum_store", "--run", "nothing"], "no run 'nothing' is stored"),
        (["examples/shop_redis.py", "h1,h2"], "its client has no `dump` method"),
    ],
)
def test_invalid_arguments_give_a_usage_error(capsys, arguments, says):
    assert main(["diff", *arguments]) == 254
    told = capsys.readouterr().err
    assert says in told and "hint:" in told


async def test_key_holders_may_depend_on_roles():
    class Proxied(Held):
        def role(self, index):
            return "proxy" if index == 2 else "store"

        def holders(self, key, nodes):
            return [node.name for node in nodes if node.role == "store"]

    target = Proxied({"n1": {"a": 1}, "n2": {}, "n3": {}})
    found = await _compare(nullcontext(ClientSite(NODES, {}, None)), target, DiffOptions("", "", (), "", "", False, False), 0.0)
    assert [each.values for each in found.differences] == [{"n1": 1, "n2": None}]


@pytest.fixture
def site(tmp_path):
    return LoopbackSite(tmp_path)


def diff(capsys, site, *arguments):
    """Run the command, and return its exit code and output."""
    code = main(["diff", "quorum_store", ",".join(site.listen(node) for node in site.nodes), *arguments])
    return code, capsys.readouterr().out


async def write_while_n3_is_down(lab):
    """Make n3 miss two writes: a new key, and a newer value of an existing one."""
    lab.start()
    await lab.ready()
    client = await lab.client("n1")
    for key in ("both", "old"):
        await client._call({"op": "write", "key": key, "value": 1, "w": 3})
    lab.kill("n3")
    await client.write("old", 2)
    await client.write("new", [7, 8])
    await client._call({"op": "write", "key": "old", "value": 2, "w": 2})  # n2 has it, too
    await client._call({"op": "write", "key": "new", "value": [7, 8], "w": 2})
    await client.close()


@pytest.mark.slow
def test_planted_differences_are_found_and_a_full_repair_ends_them(site, capsys):
    lab = Lab(QuorumStore, site, **LAX)
    try:
        asyncio.run(write_while_n3_is_down(lab))
        code, out = diff(capsys, site)
        assert code == 2 and "did not answer: " in out and "those hold the same 3 keys" in out
        lab.kill()  # n1 and n2 as well: they would go on telling n3 what it missed
        lab.start()
        asyncio.run(lab.ready())
        code, out = diff(capsys, site)
        assert code == 1 and "2 of 3 keys differ between 3 nodes" in out
        rows = [line.split() for line in out.splitlines()]
        assert ["old", "2", "2", "1"] in rows and ["new", "lacks", "nothing", "lacks", "nothing", "lacks", "2", "(7,", "8)"] in rows
        code, out = diff(capsys, site, "--json", "--prefix", "o")
        told = json.loads(out)
        assert (code, told["equal"], told["keys"]) == (1, False, 1)
        assert told["differences"] == [{"key": "old", "values": {"n1": 2, "n2": 2, "n3": 1}}]

        lab.kill()
        lab = Lab(QuorumStore, site, **LAX, repair=0.2)
        lab.start()
        asyncio.run(lab.ready())
        code, out = diff(capsys, site, "--for", "30s")
        assert code == 0 and "3 nodes hold the same 3 keys, after " in out
    finally:
        lab.kill()


@pytest.mark.slow
def test_diff_of_a_kept_run_matches_its_report(tmp_path):
    """Uses a partition with w=1 and no repair. The run keeps its nodes until Ctrl-C, which does not count as an interruption."""
    run = start_command("run", "quorum_store", "--workload", "set", "-o", "mode=lww", "-o", "w=1", "--nemesis", "partition",
                        "--interval", 2, "--healthy", 1, "--time-limit", 3, "--seed", 11, "--store", tmp_path,
                        "--keep", "--json")  # fmt: skip
    try:
        folder = wait_for_phase(tmp_path, "kept")
        done = splitbrain("diff", "quorum_store", "--run", folder, "--json")
        told = json.loads(done.stdout)
        assert (done.returncode, told["keys"]) == (1, 1), done.stderr
    finally:
        run.send_signal(signal.SIGINT)
        out, err = run.communicate(timeout=60)
    results = json.loads(out)
    assert run.returncode == {True: 0, False: 1}.get(results["valid"], 2) and "splitbrain diff quorum_store --run" in err
    convergence = results["convergence"]
    (difference,) = told["differences"]
    missing = {element for elements in difference["lacks"].values() for element in elements}
    assert convergence["still"] == len(missing) > 0 and convergence["heals"][-1]["equal_after_s"] is None
    assert next(event for event in read_events(folder / "events.jsonl").for_users() if event["event"] == "convergence")["still"] == len(
        missing
    )
    gone = splitbrain("diff", "quorum_store", "--run", folder)
    assert gone.returncode == 254 and "nodes of the local cluster exit with their run" in gone.stderr


async def write_different_values(names, target):
    """Write a different value of one key to each node, once it serves."""
    async with open_containers(Attach(containers=tuple(names)), [], target.opt, False) as site:
        for access in site.accesses(5.0):
            while await target.ready(access) is not None:
                await asyncio.sleep(0.05)
            client = target.client(access)
            await client.open()
            await client.write("k", access.node.label[-2:])
            client.close()


@pytest.mark.smoke
@pytest.mark.docker
@pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker")
def test_created_and_attached_containers_are_compared(tmp_path, capsys):
    """Uses two unrelated etcds, labelled as the nodes of a kept run; one of them dies."""
    target = Etcd({"version": "3.4.23", "reads": "linearizable"})
    DockerCluster.prepare(target, False, lambda line: None)
    run_id, engine = secrets.token_hex(3), Engine()
    (tmp_path / f"x-{run_id}").mkdir()
    write_plan(Plan("etcd", cluster="docker"), tmp_path / f"x-{run_id}" / "plan.toml")
    (tmp_path / "latest").symlink_to(f"x-{run_id}")
    names = [f"sb-{run_id}-n{i}" for i in (1, 2)]
    serve = ["etcd", "--listen-client-urls", "http://0.0.0.0:2379", "--advertise-client-urls", "http://127.0.0.1:2379"]
    try:
        for name in names:
            labels = {**run_labels(run_id, os.getpid(), "node"), f"{LABEL}.node": name[-2:]}
            made = engine.api.create_container(recipe_tag(target, target.recipe()), entrypoint=serve, name=name, labels=labels)
            engine.api.start(made)
        asyncio.run(asyncio.wait_for(write_different_values(names, target), 30))
        assert main(["diff", "etcd", "--run", "latest", "--store", str(tmp_path), "--json"]) == 1
        told = json.loads(capsys.readouterr().out.splitlines()[-1])  # before it, what was built
        assert told["nodes"] == {"n1": "n1", "n2": "n2"} and told["differences"] == [{"key": "k", "values": {"n1": "n1", "n2": "n2"}}]
        engine.api.kill(names[0])
        assert main(["diff", "etcd", "--containers", ",".join(names)]) == 2
        assert f"n1 ({names[0]}) did not answer: its container is exited" in capsys.readouterr().out
    finally:
        remove_run(engine, run_id)
        engine.close()
