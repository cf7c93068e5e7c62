"""`heal` removes what dead runs have left, leaves live runs alone, and keeps a run's record until nothing is left."""

import json
import os
import signal
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from unittest.mock import MagicMock, call

import pytest
from docker.errors import NotFound

from splitbrain.harness.clusters.docker.cleanup import leftover_data
from splitbrain.harness.clusters.docker.cleanup import leftovers as on_docker
from splitbrain.harness.clusters.docker.engine.engine import RUN
from splitbrain.harness.clusters.kubernetes.faults import leftovers as on_kubernetes
from splitbrain.harness.clusters.local import leftovers as on_this_machine
from splitbrain.harness.clusters.relays.callers import RUN_ENV_VAR
from splitbrain.harness.clusters.ssh import leftovers as on_hosts
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.cluster import Completed
from tests.harness.clusters.fake_leftovers import describe_node, engine, machine, run_heal

__all__ = ["engine", "machine"]  # fixtures


@pytest.mark.parametrize(
    ("everyone", "only", "removed"),
    [
        (False, "", ["dead", "unused"]),
        (False, "dead", ["dead"]),
        (False, "live", []),
        (False, "kept", []),
        (True, "live", ["live"]),
        (True, "", ["dead", "kept", "live", "unused"]),
    ],
)
def test_only_dead_runs_are_removed_from_docker_unless_all_are_asked_for(engine, everyone, only, removed):
    engine.add("containers", "live", attached="sb-kept-n1,db", is_alive=True)
    for kind, run in (("networks", "live"), ("containers", "kept"), ("networks", "dead"), ("volumes", "unused"), ("volumes", "")):
        engine.add(kind, run)
    assert on_docker.list_live_runs() == ["run kept at the socket", "run live at the socket (attached to db, sb-kept-n1)"]
    assert [on_docker.attached_by_other_runs(engine, run) for run in ("live", "dead")] == [set(), {"db", "sb-kept-n1"}]
    run_heal(on_docker.heal, everyone, only=only.split())
    assert [step[1] for step in engine.steps if step[0] == "remove"] == removed


def test_containers_are_started_and_healed_unless_a_live_run_uses_them_and_the_record_goes_last(engine):
    engine.add("containers", "live", attached="shared", is_alive=True)
    engine.add("containers", "dead", attached="web,removed,shared")
    engine.data = ["removed its keys"], []
    counts, said = run_heal(on_docker.heal, False)
    assert engine.steps == [("remove", "dead"), ("start", "dead", "removed", "web"), ("heal", "dead", "3"), ("forget", "dead")]
    assert said[1:] == ["docker: started web", "docker: removed its keys", "docker, run dead: 2 containers started, 4 objects removed"]
    assert counts == (4, 0) and engine.close.called


def test_the_agent_runs_only_for_a_run_that_can_have_left_effects(engine):
    engine.add("containers", "plain")
    engine.add("volumes", "recorded", role="record")
    engine.tables = [
        {"family": "bridge", "name": "splitbrain_table"},
        {"family": "inet", "name": "splitbrain_x"},
        {"family": "bridge", "name": "nat"},
    ]
    assert run_heal(on_docker.heal, False)[0] == (6, 0)
    assert [step[1] for step in engine.steps if step[0] == "heal"] == ["recorded", "table"]


@pytest.mark.parametrize(
    ("attribute", "value", "problem"),
    [
        ("answer", json.dumps({"removed": [], "left": ["a table is left"]}), "a table is left"),
        ("answer", "", "the fault agent could not check for leftover faults: it crashed"),
        ("failed_starts", ["web did not start"], "web did not start"),
        ("data", ([], ["its keys are left"]), "its keys are left"),
    ],
)
def test_the_record_is_kept_while_anything_is_left(engine, attribute, value, problem):
    engine.add("containers", "dead", attached="web")
    setattr(engine, attribute, value)
    (_, failed), said = run_heal(on_docker.heal, False)
    assert (failed, said[-1]) == (1, f"error: docker, run dead: {problem}")
    assert ("forget", "dead") not in engine.steps


def test_an_error_of_docker_is_a_failure_with_the_command_to_repeat(engine):
    engine.api.networks = MagicMock(side_effect=SetupError("it is busy"))
    counts, (said,) = run_heal(on_docker.heal, False, only=["a1"])
    assert counts == (0, 1) and "docker: it is busy" in said and "run `splitbrain heal a1` again" in said


@pytest.mark.parametrize("is_alive", [False, True])
def test_after_a_crash_only_that_run_is_healed_and_a_remainder_is_named(engine, is_alive):
    engine.add("containers", "other")
    engine.add("containers", "a1", is_alive=is_alive)
    counts, (said,) = run_heal(on_docker.heal_crashed, "a1")
    assert (counts, engine.steps) == (((0, 0), []) if is_alive else ((1, 0), [("remove", "a1")]))
    assert "not everything could be removed" in said if is_alive else said == "docker, run a1: 1 object removed"


@pytest.mark.parametrize(("role", "waited_s"), [("helper", 20), ("once", 20), ("holds", 20), ("node", 1)])
def test_a_crashed_run_first_gets_time_to_heal_itself(engine, monkeypatch, role, waited_s):
    pauses = []
    monkeypatch.setattr(on_docker, "QUIET_S", 1)
    monkeypatch.setattr(on_docker, "time", SimpleNamespace(monotonic=lambda: len(pauses) / 2, sleep=pauses.append))
    engine.add("containers", "a1", role)
    on_docker.heal_crashed("a1", print)
    assert len(pauses) / 2 == waited_s


@pytest.mark.parametrize(("late_objects", "counts"), [(0, (1, 0)), (2, (3, 0)), (9, (4, 1))])
def test_what_appears_during_a_pass_is_removed_by_the_next(engine, monkeypatch, late_objects, counts):
    late, remove_run = list(range(late_objects)), on_docker.remove_run

    def remove_too_early(given, run):
        result = remove_run(given, run)
        if late:
            engine.add("containers", run, role=f"node {late.pop()}")
        return result

    monkeypatch.setattr(on_docker, "remove_run", remove_too_early)
    engine.add("containers", "dead")
    assert run_heal(on_docker.heal_until_clean, False)[0] == counts


def test_tables_that_cannot_be_listed_are_a_failure(engine, monkeypatch):
    monkeypatch.setattr(on_docker, "run_once", lambda *given, image: SimpleNamespace(code=124, out="", err="it timed out"))
    assert run_heal(on_docker.heal, False)[0] == (0, 1)


def test_the_table_of_a_copy_leads_to_its_disks_after_its_records_were_pruned(engine, monkeypatch):
    engine.tables = [{"family": "inet", "name": "splitbrain_copy_a0"}]
    engine.add("containers", "b1")
    monkeypatch.setattr(on_docker, "free_loop_devices", lambda given, run: engine.steps.append(("disks", run)) or (1, []))
    monkeypatch.setattr(on_docker, "remove_firewall", lambda given, run: engine.steps.append(("table", run)) or "")
    assert run_heal(on_docker.heal, False, only=["a0", "b1"])[0] == (3, 0)
    assert engine.steps == [("remove", "b1"), ("remove", "a0"), ("disks", "a0"), ("table", "a0")]


def test_a_private_folder_that_stays_is_a_failure(engine, tmp_path):
    (folder := tmp_path / "splitbrain-copy-a0").symlink_to(tmp_path)
    engine.add("volumes", "a0", role="copy")
    engine.objects["volumes"][0]["splitbrain.folder"] = str(folder)
    assert run_heal(on_docker.heal, False)[0] == (1, 1)


FORGET = "to leave the data and forget this run: docker volume rm record"


@pytest.mark.parametrize(
    ("containers", "result", "removed", "left"),
    [
        (["db", "removed"], (2, ""), ["removed 2 objects that run a1 had written"], []),
        (["db"], (0, "a key is left"), [], [f"a key is left; {FORGET}"]),
        (["db"], SetupError("no driver", way_out="install it"), [], [f"was not removed: no driver (hint: install it); {FORGET}"]),
        (["removed"], None, [], []),
    ],
)
def test_the_data_of_a_dead_run_is_removed_or_named(monkeypatch, containers, result, removed, left):
    def inspect_container(name):
        if name == "removed":
            raise NotFound(name)
        return {"Id": name}

    records = {(f"{RUN}=a1", leftover_data.WROTE_LABEL): [{"Name": "record", "Labels": {leftover_data.WROTE_LABEL: "redis"}}]}
    api = SimpleNamespace(volumes=lambda filters: {"Volumes": records.get(tuple(filters["label"]))}, inspect_container=inspect_container)
    monkeypatch.setattr(leftover_data, "remove_recorded_data", remove := MagicMock(side_effect=[result]))
    assert leftover_data.remove_leftover_data(SimpleNamespace(api=api), "b2", containers) == ([], [])
    said, problems = leftover_data.remove_leftover_data(SimpleNamespace(api=api), "a1", containers)
    assert said == removed and all(problem.endswith(ending) for problem, ending in zip(problems, left, strict=True))
    assert [(*each.args[:2], each.args[2].args) for each in remove.mock_calls] == ([("redis", "a1", (["db"],))] if result else [])


@pytest.mark.parametrize(
    ("everyone", "only", "killed"),
    [(False, "", [3, 4, 5]), (False, "dead", [3]), (False, "live", []), (True, "live", [2]), (True, "", [2, 3, 4, 5])],
)
def test_only_the_nodes_of_dead_owners_are_killed_unless_all_are_asked_for(machine, everyone, only, killed):
    machine.environments = {1: describe_node("ourselves", ""), 2: describe_node("live", "50:500"), 3: describe_node("dead", "150:500")}
    machine.environments |= {4: describe_node("reused pid", "50:499"), 5: describe_node("no owner", ""), 6: {RUN_ENV_VAR: "no node"}}
    machine.environments[9] = describe_node("in a sandbox", "")
    assert on_this_machine.list_live_runs() == ["run live"]
    counts, said = run_heal(on_this_machine.kill_leftovers, everyone, only=only)
    assert (machine.kill.mock_calls, counts) == ([call(pid, signal.SIGKILL) for pid in killed], (len(killed), 0))
    assert said == [f"killed n1 of run {machine.environments[pid][RUN_ENV_VAR]} (process {pid})" for pid in killed]


def test_a_node_of_another_user_is_a_failure_and_one_that_has_ended_is_none(machine):
    machine.environments = {pid: describe_node("dead", "") for pid in (2, 3, 4)}
    machine.kill.side_effect = [ProcessLookupError, PermissionError, None]
    counts, said = run_heal(on_this_machine.kill_leftovers, False)
    assert counts == (1, 1) and "(process 3) belongs to another user" in said[0]


@pytest.mark.parametrize(
    ("everyone", "only", "agent", "kept"),
    [
        (False, "", ["sh"], []),
        (False, "a1", ["sh"], ["b2_new"]),
        (False, "", ["python3", "nemeses/agent", "of", "a1"], ["a1_new"]),
        (False, "", ["python3", "/splitbrain/agent", "of"], ["a1_new", "b2_new"]),
        (True, "", ["python3", "nemeses/agent"], []),
    ],
)
def test_an_empty_control_group_is_removed_unless_a_live_agent_may_have_created_it(machine, everyone, only, agent, kept):
    machine.commands = {7: agent}  # it started at 1005
    groups = {"splitbrain_a1_old": ("", 1003), "splitbrain_a1_new": ("\n", 1004), "splitbrain_b2_new": ("", 1004)}
    for name, (members, created) in (groups | {"splitbrain_a1_used": ("8\n", 0), "splitbrain_a1_busy": ("", 0), "user": ("", 0)}).items():
        (folder := machine.groups / name).mkdir()
        (folder / "cgroup.procs").write_text(members)
        os.utime(folder, (created, created))
    counts, said = run_heal(on_this_machine.kill_leftovers, everyone, only=only)
    assert {path.name.removeprefix("splitbrain_") for path in machine.groups.iterdir()} == {"user", "a1_used", "a1_busy", *kept}
    assert counts == (3 - len(kept), 1) and sum("could not be removed: it is busy" in line for line in said) == 1


@pytest.fixture
def hosts(monkeypatch):
    """Return a function that heals the hosts of `answers`, each of which prints its answer. It also returns their connections."""

    def heal(everyone, answers, is_root=True):
        connections = {host: MagicMock(**{"run.side_effect": [answer, None]}) for host, answer in answers.items()}
        monkeypatch.setattr(on_hosts, "parse_hosts", list)
        monkeypatch.setattr(on_hosts, "Connection", lambda host, ssh: connections[host])
        monkeypatch.setattr(
            on_hosts, "facts_of", MagicMock(**{"gather_facts.return_value": SimpleNamespace(python="python3", root=is_root)})
        )
        for name in ("SftpSession", "agent_archive", "read_module_source"):
            monkeypatch.setattr(on_hosts, name, MagicMock())
        return *run_heal(on_hosts.heal_hosts, SimpleNamespace(hosts=list(answers)), everyone), connections

    return heal


SWEPT = Completed(0, json.dumps({"removed": ["a table", "a node"], "left": ["a disk"], "living": ["b2"]}), "")


def test_each_host_is_healed_whatever_happens_on_the_others(hosts):
    counts, said, _ = hosts(False, {"a": SetupError("no route", way_out="start it"), "b": Completed(1, "", "no python\n"), "c": SWEPT})
    assert counts == (2, 3)
    assert said == [
        "error: ssh, a: not checked: no route\nhint: start it",
        "error: ssh, b: the search for leftovers failed: no python",
        "ssh, c: kept run b2, which is still running there; --all ends it too",
        *("ssh, c: a table", "ssh, c: a node", "error: ssh, c: a disk"),
    ]


@pytest.mark.parametrize(("everyone", "is_root"), [(False, True), (True, False)])
def test_a_host_is_swept_as_root_and_only_our_own_folder_is_removed(hosts, everyone, is_root):
    connection = hosts(everyone, {"a": SWEPT}, is_root)[2]["a"]
    sweep, removal = (each.args[0] for each in connection.run.mock_calls)
    folder = on_hosts.SftpSession.return_value.make_directory.call_args.args[0]
    assert folder.startswith("/var/tmp/.splitbrain-visit-") and removal == ["rm", "-rf", "--", folder] and connection.close.called
    command = ["python3", "-I", "-u", f"{folder}/sweep.py", f"{folder}/agent.zip"]
    assert sweep == (["sudo", "-n", "--", *command, "all"] if everyone else command)
    assert sorted(each.args[0] for each in on_hosts.SftpSession.return_value.write.mock_calls) == sorted(command[3:])


@pytest.mark.parametrize(
    ("phase", "is_running", "age_s", "exit_code", "is_deleted"),
    [
        ("Running", True, 0, on_kubernetes.UNUSED_EXIT_CODE, True),
        ("Running", True, 0, 0, False),
        ("Running", True, 0, 1, False),  # it could not be asked
        ("Pending", False, on_kubernetes.START_TIMEOUT_S - 30, 0, False),
        ("Pending", False, on_kubernetes.START_TIMEOUT_S + 1, 0, True),
        ("Succeeded", False, 0, 0, True),
        ("Failed", False, 0, 0, True),
    ],
)
def test_an_agent_pod_is_deleted_only_if_it_is_known_to_be_unused(monkeypatch, phase, is_running, age_s, exit_code, is_deleted):
    created = (datetime.now(UTC) - timedelta(seconds=age_s)).isoformat()
    pod = SimpleNamespace(name="p", labels={on_kubernetes.RUN_LABEL: "a1"}, terminating=False, status={"phase": phase})
    pod.raw, pod.is_running = {"metadata": {"creationTimestamp": created}}, {on_kubernetes.CONTAINER: is_running}.get
    monkeypatch.setattr(on_kubernetes, "Pod", lambda raw: raw)
    kubectl = MagicMock(namespace="shop", **{"read_json.return_value": {"items": [pod]}, "attempt.return_value.code": exit_code})
    assert run_heal(on_kubernetes.heal_leftovers, kubectl, "agents", True, only="b2") == ((0, 0), [])
    assert run_heal(on_kubernetes.heal_leftovers, kubectl, "agents", False)[0] == (is_deleted, 0)
    deletion = call("delete", "pod", "p", "--ignore-not-found", namespace="agents", timeout_s=on_kubernetes.DELETE_TIMEOUT_S)
    assert kubectl.run.mock_calls == ([deletion] if is_deleted else [])
    assert kubectl.read_json.call_args.args[3].endswith("=shop") and kubectl.read_json.call_args.kwargs == {"namespace": "agents"}
    assert run_heal(on_kubernetes.heal_leftovers, kubectl, "agents", True) == ((1, 0), ["removed the agent pod agents/p of run a1"])


def test_a_pod_counts_as_in_use_before_its_programs_are_unpacked():
    assert not os.path.exists("/splitbrain/code")
    assert subprocess.run([sys.executable, "-I", "-S", "-c", on_kubernetes.IN_USE]).returncode == 0
