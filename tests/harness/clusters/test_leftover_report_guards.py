"""Each kind of cluster asks for exactly its own leftovers, goes on after a failure, and counts and names what it did."""

import builtins
import contextlib
import io
import json
import os
import time
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock, call

import pytest

from splitbrain.harness.clusters.docker.cleanup import leftover_data
from splitbrain.harness.clusters.docker.cleanup import leftovers as on_docker
from splitbrain.harness.clusters.docker.engine.engine import RUN, run_labels
from splitbrain.harness.clusters.docker.engine.images import AGENT
from splitbrain.harness.clusters.kubernetes.faults import leftovers as on_kubernetes
from splitbrain.harness.clusters.kubernetes.faults.agent_pod import CONTAINER, NAMESPACE_LABEL, RUN_LABEL, START_TIMEOUT_S
from splitbrain.harness.clusters.kubernetes.kubectl import KubectlError
from splitbrain.harness.clusters.local import leftovers as on_this_machine
from splitbrain.harness.core.errors import SetupError, format_error
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.protocols.target_records import RunFacts
from tests.harness.clusters.fake_leftovers import describe_node, engine, machine, run_heal

__all__ = ["engine", "machine"]  # fixtures


def test_stopped_containers_count_as_leftovers(engine):
    engine.add("containers", "dead")
    find = engine.api.containers
    engine.api.containers = lambda all=False, filters=None: find(filters=filters) if all else []
    assert run_heal(on_docker.heal, False) == ((1, 0), ["docker, run dead: 1 object removed"])


def test_the_agent_runs_isolated_under_an_id_of_its_own_for_the_processes_of_every_container(engine, monkeypatch):
    engine.add("containers", "dead", attached="db,web")
    monkeypatch.setattr(on_docker, "run_once", run_once := MagicMock(wraps=on_docker.run_once))
    monkeypatch.setattr(on_docker, "remove_leftover_data", remove_data := MagicMock(return_value=([], [])))
    run_heal(on_docker.heal, False)
    commands = [["python3", "-c", on_docker.LIST_TABLES_SCRIPT], ["python3", "-I", AGENT, "heal", "dead", "2", "3"]]
    assert [each.args[1] for each in run_once.mock_calls] == commands
    assert [each.args[2] for each in run_once.mock_calls] == [run_labels(f"once{os.getpid()}", 0, "once")] * 2
    remove_data.assert_called_once_with(engine, "dead", ["db", "web"])


def test_the_tables_are_listed_by_nft_as_json(capsys):
    run = MagicMock(**{"return_value.stdout": "the tables"})
    modules = {"json": json, "subprocess": SimpleNamespace(run=run)}
    exec(on_docker.LIST_TABLES_SCRIPT, {"__builtins__": vars(builtins) | {"__import__": lambda name, *rest: modules[name]}})
    run.assert_called_once_with(["nft", "-j", "list", "tables"], capture_output=True, text=True)
    assert capsys.readouterr().out == "the tables\n"


def test_without_a_helper_image_containers_are_still_started(engine):
    engine.image = ""
    engine.add("containers", "dead", attached="web")
    assert run_heal(on_docker.heal, False) == ((2, 0), ["docker: started web", "docker, run dead: 1 container started, 2 objects removed"])
    assert engine.steps == [("remove", "dead"), ("start", "dead", "web"), ("forget", "dead")]


def test_failures_of_all_runs_are_added_and_lasting_damage_is_named(engine, monkeypatch):
    engine.add("containers", "a1", attached="web")
    engine.add("containers", "b2")
    engine.add("containers", "a0", is_alive=True)
    monkeypatch.setattr(on_docker, "remove_run", lambda given, run: (0, ["a network is busy"]))
    monkeypatch.setattr(on_docker, "describe_damage", lambda objects: "a file is damaged" if objects[0][RUN] == "b2" else "")
    monkeypatch.setattr(on_docker, "run_once", lambda *given, image: SimpleNamespace(code=0, out="", err="a" + "b" * 200))
    assert run_heal(on_docker.heal, False) == (
        (0, 3),
        [
            "docker: started web",
            "docker, run a1: 1 container started",
            "error: docker, run a1: a network is busy",
            "error: docker, run a1: the fault agent could not check for leftover faults: " + "b" * 200,
            "docker, run b2: healed, but a file is damaged",
            "error: docker, run b2: a network is busy",
        ],
    )


def test_an_error_says_what_was_being_done_and_which_command_to_repeat(engine):
    def fail(action):
        raise SetupError(f"{action} failed")

    engine.translate_errors = fail
    said = format_error("docker: looking for leftovers failed\nhint: run `splitbrain heal` again")
    assert run_heal(on_docker.heal, False) == ((0, 1), [said])
    with pytest.raises(SetupError, match=r"^looking for runs in progress failed"):
        on_docker.list_live_runs()
    with pytest.raises(SetupError, match=r"^looking for leftovers failed"):
        on_docker.heal_crashed("a1", print)


def test_a_crashed_run_gets_three_rounds_and_only_the_last_one_is_reported(engine, monkeypatch):
    rounds = iter([1, 2, 3])

    def heal(everyone, say, only):
        say(f"round {(number := next(rounds))} for {only[0]}")
        return 10 * number, number

    engine.add("containers", "a1")
    monkeypatch.setattr(on_docker, "heal", heal)
    remainder = format_error("docker, run a1: not everything could be removed.\nhint: splitbrain heal a1")
    assert run_heal(on_docker.heal_crashed, "a1") == ((60, 3), ["round 3 for a1", remainder])


@pytest.mark.parametrize(("detected", "listening"), [(["db"], ["other"]), ([], ["db"]), ([], [])])
async def test_a_dead_runs_data_is_removed_where_its_system_is_found(monkeypatch, detected, listening):
    target = SimpleNamespace(name="redis", ports=[6379], opt={"its": "options"}, run_facts=RunFacts())
    project, steps = SimpleNamespace(seen="seen", site=AsyncMock()), MagicMock()
    steps.open_project.return_value = contextlib.nullcontext(project)
    steps.detect_instances.return_value, steps.find_listening.return_value = detected, listening
    steps.remove_recorded_data.return_value = 0, ""
    for name in ("open_project", "detect_instances", "find_listening", "adopt_instance_options", "remove_recorded_data"):
        monkeypatch.setattr(leftover_data, name, getattr(steps, name))
    docker = MagicMock(**{"api.volumes.return_value": {"Volumes": [{"Name": "record", "Labels": {leftover_data.WROTE_LABEL: "redis"}}]}})
    assert leftover_data.remove_leftover_data(docker, "a1", ["db", "web"]) == ([], [])
    open_site = steps.remove_recorded_data.call_args.args[2]
    expected = [call.open_project(Attach(containers=("db", "web"))), call.detect_instances(target, "seen")]
    expected += [] if detected else [call.find_listening(SimpleNamespace, "seen")]
    if listening:
        async with open_site(target) as site:
            assert site is project.site.return_value
        project.site.assert_awaited_once_with(["db"], [6379], target.opt)
        expected.append(call.adopt_instance_options(target, ["db"]))
    else:
        with pytest.raises(SetupError, match=r"^redis is not running in db, web\.$"):
            await open_site(target).__aenter__()
    assert steps.mock_calls[1:] == expected


def test_nodes_and_control_groups_are_counted_together_and_each_is_named(machine):
    machine.environments = {pid: describe_node("a1", "") for pid in (2, 3, 4)}
    machine.kill.side_effect = [PermissionError, PermissionError, None]
    for name in ("a1_busy", "a1_busy2", "a1_empty", "a1_vanished"):
        (machine.groups / f"splitbrain_{name}").mkdir()
        if name != "a1_vanished":
            (machine.groups / f"splitbrain_{name}/cgroup.procs").touch()
    counts, said = run_heal(on_this_machine.kill_leftovers, False)
    group = f"control group {machine.groups}/splitbrain_a1"
    problems = [f"n1 of run a1 (process {pid}) belongs to another user" for pid in (2, 3)]
    problems += [f"the {group}_{name} could not be removed: it is busy" for name in ("busy", "busy2")]
    errors = [format_error(f"{problem}.\nhint: sudo splitbrain heal") for problem in problems]
    assert (counts, sorted(said)) == ((2, 4), sorted([*errors, "killed n1 of run a1 (process 4)", f"removed the empty {group}_empty"]))


def test_an_inner_control_group_is_removed_first_and_an_agent_is_found_behind_other_processes(machine):
    machine.commands = {6: ["sh"], 7: ["nemeses/agent", "x", "of", "b2"]}
    for name in ("splitbrain_a1_outer", "splitbrain_a1_outer/splitbrain_a1_inner", "splitbrain_b2_n1"):
        (machine.groups / name).mkdir()
        (machine.groups / name / "cgroup.procs").touch()
    assert run_heal(on_this_machine.remove_empty_cgroups, False)[0] == (2, 0)
    assert os.listdir(machine.groups) == ["splitbrain_b2_n1"]


@pytest.mark.parametrize(("answer", "identity"), [(SimpleNamespace(started=9), "5:9"), (None, ""), (PermissionError(), "")])
def test_a_process_is_identified_by_its_pid_and_start(monkeypatch, answer, identity):
    monkeypatch.setattr(on_this_machine, "read_stat", MagicMock(side_effect=[answer]))
    assert on_this_machine.process_identity(5) == identity


@pytest.fixture
def kubectl(monkeypatch):
    """A kubectl whose pods were created in 1970. `add` adds one that runs."""
    kubectl = MagicMock(namespace="shop", **{"read_json.return_value": {"items": []}, "attempt.return_value.code": 0})

    def add(name, run="a1", terminating=False, is_running=True):
        pod = SimpleNamespace(name=name, labels={RUN_LABEL: run}, terminating=terminating, status={}, is_running=lambda name: is_running)
        pod.raw = {"metadata": {"creationTimestamp": "1970-01-01T00:00:00+00:00"}}
        kubectl.read_json.return_value["items"].append(pod)

    kubectl.add = add
    monkeypatch.setattr(on_kubernetes, "Pod", lambda raw: raw)
    return kubectl


def test_every_pod_of_the_run_is_tried_and_counted(kubectl):
    kubectl.add("other", run="b2")
    kubectl.add("used")
    for name in "abcd":
        kubectl.add(name, terminating=True)
    refusal = KubectlError.__new__(KubectlError)
    refusal.seen = "forbidden"
    kubectl.run.side_effect = [refusal, None, refusal, None]
    assert run_heal(on_kubernetes.heal_leftovers, kubectl, "agents", False, only="a1") == (
        (2, 2),
        [
            "kept the agent pod agents/used of run a1, which is still running; --all ends its faults too",
            *("could not remove the agent pod agents/a of run a1: forbidden", "removed the agent pod agents/b of run a1"),
            *("could not remove the agent pod agents/c of run a1: forbidden", "removed the agent pod agents/d of run a1"),
        ],
    )
    assert kubectl.mock_calls[:3] == [
        call.read_json("get", "pods", "-l", f"{RUN_LABEL},{NAMESPACE_LABEL}=shop", namespace="agents"),
        call.attempt("exec", "used", "-c", CONTAINER, "--", "python3", "-I", "-c", on_kubernetes.IN_USE, namespace="agents"),
        call.run("delete", "pod", "a", "--ignore-not-found", namespace="agents", timeout_s=40),
    ]


@pytest.mark.parametrize(("age_s", "removed"), [(START_TIMEOUT_S - 0.5, 0), (START_TIMEOUT_S, 1)])
def test_a_pod_that_has_not_started_is_kept_as_long_as_its_run_waits(kubectl, monkeypatch, age_s, removed):
    kubectl.add("a", is_running=False)
    monkeypatch.setattr(on_kubernetes, "time", SimpleNamespace(**vars(time) | {"time": lambda: age_s}))
    assert run_heal(on_kubernetes.heal_leftovers, kubectl, "agents", False)[0] == (removed, 0)


@pytest.mark.parametrize(
    ("is_unpacked", "namespace", "command", "code"),
    [
        (True, "ours", "python3\0node\0keeper\0", 0),
        (True, "another pod's", "python3\0node\0keeper\0", 3),
        (True, "ours", "python3\0node\0init\0", 3),
        (False, "ours", "python3\0node\0init\0", 0),
    ],
)
def test_an_unpacked_pod_is_in_use_only_while_its_own_keeper_runs(is_unpacked, namespace, command, code):
    def read_link(path):
        if path == "/proc/4/ns/mnt":  # it has exited
            raise FileNotFoundError(path)
        return {"/proc/self/ns/mnt": "ours", "/proc/5/ns/mnt": namespace}[path]

    codes = []
    modules = {
        "os": SimpleNamespace(readlink=read_link, path=SimpleNamespace(exists={"/splitbrain/code": is_unpacked}.__getitem__)),
        "glob": SimpleNamespace(glob={"/proc/[0-9]*": ["/proc/4", "/proc/5"]}.__getitem__),
        "sys": SimpleNamespace(exit=codes.append),
    }
    replaced = {"__import__": lambda name, *rest: modules[name], "open": {"/proc/5/cmdline": io.StringIO(command)}.__getitem__}
    exec(on_kubernetes.IN_USE, {"__builtins__": vars(builtins) | replaced})
    assert codes == [code]
