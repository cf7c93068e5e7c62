"""A fake Docker Engine and a fake machine, on which tests place what dead runs have left for `heal`."""

import contextlib
import json
import os
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest
from docker.errors import NotFound

from splitbrain.harness.clusters.docker.cleanup import leftovers as on_docker
from splitbrain.harness.clusters.docker.engine.engine import ATTACHED, ROLE, RUN
from splitbrain.harness.clusters.local import leftovers as on_this_machine
from splitbrain.harness.clusters.relays.callers import NODE_ENV_VAR, RUN_ENV_VAR


def run_heal(heal, *arguments, **options):
    said = []
    return heal(*arguments, said.append, **options), said


@pytest.fixture
def engine(monkeypatch):
    """An Engine with labelled objects. `steps` lists what was done to it, and `answer` is what the fault agent prints."""
    engine = MagicMock(
        endpoint="the socket", objects={"containers": [], "networks": [], "volumes": []}, tables=[], steps=[], image="helper"
    )
    engine.answer, engine.failed_starts, engine.data = json.dumps({"removed": ["a table"], "left": []}), [], ([], [])
    engine.translate_errors = contextlib.nullcontext

    def find(kind, filters):
        found = [{"Labels": labels} for labels in engine.objects[kind]]
        return (
            found
            if filters == {"label": ["splitbrain=1"]}
            else [each for each in found if filters == {"label": [f"{RUN}={each['Labels'][RUN]}"]}]
        )

    def add(kind, run, role="node", attached="", is_alive=False):
        engine.objects[kind].append({RUN: run, ROLE: role, ATTACHED: attached, "alive": is_alive})

    def remove_run(given, run):
        assert given is engine
        engine.steps.append(("remove", run))
        before = sum(map(len, engine.objects.values()))
        engine.objects = {kind: [each for each in found if each[RUN] != run] for kind, found in engine.objects.items()}
        return before - sum(map(len, engine.objects.values())), []

    def run_once(given, command, labels, image):
        assert (given, command[0], labels[ROLE], image) == (engine, "python3", "once", "helper")
        if command[1] == "-c":
            return SimpleNamespace(code=0, out=json.dumps({"nftables": [{"metainfo": {}}, *({"table": table} for table in engine.tables)]}))
        engine.steps.append(tuple(command[3:]))
        return SimpleNamespace(out=engine.answer, err="it crashed\n")

    def restore_containers(given, run, attached, image):
        assert (given, image) == (engine, engine.image)
        engine.steps.append(("start", run, *attached))
        return SimpleNamespace(started=attached, failed=list(engine.failed_starts), notes=[f"started {name}" for name in attached])

    def inspect(name):
        if name == "removed":
            raise NotFound(name)
        return len(name)

    engine.add = add
    engine.api.containers = lambda all=False, filters=None: find("containers", filters)
    engine.api.networks = lambda filters: find("networks", filters)
    engine.api.volumes = lambda filters: {"Volumes": find("volumes", filters) or None}
    replaced = {"Engine": lambda: engine, "remove_run": remove_run, "run_once": run_once, "is_owner_alive": lambda labels: labels["alive"]}
    replaced |= {"find_helper_image": lambda given: given.image, "remove_leftover_data": lambda given, run, attached: given.data}
    replaced |= {"Inspector": lambda given: SimpleNamespace(inspect=inspect, pids=lambda number: [number]), "QUIET_S": 0}
    for name, value in replaced.items():
        monkeypatch.setattr(on_docker, name, value)
    monkeypatch.setattr(on_docker.docker_record, "restore_containers", restore_containers)
    monkeypatch.setattr(on_docker.docker_record, "remove_record", lambda given, run: given.steps.append(("forget", run)) or 1)
    return engine


@pytest.fixture
def machine(monkeypatch, tmp_path):
    """Processes and control groups that exist only here. `kill` is the mock that gets the signals."""
    machine = SimpleNamespace(environments={}, commands={}, kill=MagicMock(), groups=tmp_path / "cgroup")
    machine.groups.mkdir()
    files = {
        "/proc/self/mountinfo": f"1 2 0:1 / {machine.groups} rw - cgroup2 none rw\n3 2 0:2 / /x rw - ext4 a rw\n",
        "/proc/stat": "cpu 1\nbtime 1000\n",
    }

    def open_file(path):
        if path in files:
            (tmp_path / "file").write_text(files[path])
        return open(tmp_path / "file" if path in files else path)

    def remove_group(folder):
        assert folder.startswith(str(machine.groups))
        if "busy" in folder:
            raise OSError(16, "it is busy")
        os.unlink(f"{folder}/cgroup.procs")
        os.rmdir(folder)

    fake_os = SimpleNamespace(path=os.path, walk=os.walk, stat=os.stat, rmdir=remove_group, kill=machine.kill, getpid=lambda: 1)
    fake_os.readlink, fake_os.sysconf = lambda path: "other" if path == "/proc/9/ns/pid" else "ours", {"SC_CLK_TCK": 100}.get
    replaced = {"os": fake_os, "all_pids": lambda: [*machine.environments, *machine.commands]}
    replaced |= {
        "read_environment": lambda pid: machine.environments.get(pid, {}),
        "read_command": lambda pid: machine.commands.get(pid, []),
    }
    replaced["read_stat"] = lambda pid: SimpleNamespace(started=500) if pid < 100 else None
    for name, value in replaced.items():
        monkeypatch.setattr(on_this_machine, name, value)
    monkeypatch.setattr(on_this_machine, "open", open_file, raising=False)
    return machine


def describe_node(run, owner):
    return {RUN_ENV_VAR: run, NODE_ENV_VAR: "n1", "SPLITBRAIN_OWNER": owner}
