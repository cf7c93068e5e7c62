"""`heal` touches only the place that the user named, and lists live runs before it ends any. No real place is healed."""

import contextlib
import os
import secrets
import signal
import subprocess
import sys
from subprocess import PIPE
from types import SimpleNamespace

import pytest

from splitbrain.harness.cli.commands import heal_command
from splitbrain.harness.cli.main import main
from splitbrain.harness.clusters.attached import records
from splitbrain.harness.clusters.docker.cleanup import leftovers as docker_leftovers
from splitbrain.harness.clusters.kubernetes import maintenance
from splitbrain.harness.clusters.local import leftovers as local_leftovers
from splitbrain.harness.clusters.relays.callers import NODE_ENV_VAR, RUN_ENV_VAR
from splitbrain.harness.clusters.ssh import leftovers as ssh_leftovers
from splitbrain.harness.core.protocols.cluster import Attach, Ssh


@pytest.fixture
def healed(monkeypatch, tmp_path):
    """The places that were healed, each with whether its live run was ended. Every place has one live run."""
    calls = []

    def make(place):
        def heal(*arguments):
            everyone, say = arguments[-2:]
            calls.append((place, everyone))
            if everyone or place != "docker":
                say(f"{place}: removed run f5adc3" if everyone else f"{place}: kept run f5adc3, which is still running")
            return int(everyone), 0

        return heal

    docker = SimpleNamespace(heal_leftovers=make("docker"), list_live_runs=lambda: ["run f5adc3"])
    monkeypatch.setattr(heal_command, "list_registered", lambda group: ["docker"])
    monkeypatch.setattr(heal_command, "load_cluster_class", lambda name: docker)
    monkeypatch.setattr(ssh_leftovers, "heal_hosts", make("ssh"))
    monkeypatch.setattr(maintenance, "heal_namespace", make("pods"))
    monkeypatch.setattr(records, "list_state_folders", lambda: [tmp_path / "state"])
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))  # no real copy of data
    return calls


PLACES = [("docker", []), ("ssh", ["--ssh-hosts", "db1"]), ("pods", ["--context", "dev", "--namespace", "shop"])]


@pytest.mark.parametrize(("place", "words"), PLACES)
def test_all_ends_only_the_named_places_runs_after_listing_them(healed, capsys, place, words):
    assert main(["heal", *words, "--all"]) == 0 and healed == [(place, False), (place, True)]
    output = capsys.readouterr().out
    assert output.index("kept run f5adc3") < output.index("--all: ending") < output.index("removed run f5adc3")


@pytest.mark.parametrize(("place", "words"), PLACES)
def test_skipped_runs_are_named(healed, capsys, place, words):
    assert main(["heal", *words]) == 0 and healed == [(place, False)]
    output = capsys.readouterr().out
    assert "kept run f5adc3" in output and "nothing is left of dead runs" in output


def test_user_at_a_terminal_can_spare_the_live_runs(healed, monkeypatch):
    monkeypatch.setattr(heal_command, "can_ask", lambda: True)
    monkeypatch.setattr(heal_command, "is_agreed", lambda question: False)
    assert main(["heal", "--all"]) == 0 and healed == [("docker", False)]
    assert main(["heal", "--all", "--yes"]) == 0 and healed[-1] == ("docker", True)


@pytest.mark.parametrize(
    "words",
    [
        ["--ssh-hosts", ""],
        ["--ssh-key", "key"],
        ["--context", "", "--namespace", ""],
        ["--namespace", "shop"],
        [""],
        ["--ssh-hosts", "db1", "--context", "dev", "--namespace", "shop"],
        ["redis://127.0.0.1:1", "--ssh-hosts", "db1"],
        ["redis://127.0.0.1:1", "--context", "dev", "--namespace", "shop"],
        ["--compose", ""],
        ["--compose", "shop", "--ssh-hosts", "db1"],
        ["--compose", "shop", "--context", "dev", "--namespace", "shop"],
        ["--compose", "shop", "redis://127.0.0.1:1"],
        ["--compose", "shop", "f5adc3"],
        ["f5adc3", "a03cd7"],
        ["f5adc3", "--ssh-hosts", "db1"],
        ["f5adc3", "-o", "user=ann"],
        ["--store", "elsewhere"],
        ["shop"],
        ["x" * 300],
    ],
)
def test_place_that_is_empty_or_ambiguous_touches_nothing(healed, words):
    assert main(["heal", *words, "--all"]) == 254 and healed == []


def test_only_a_heal_without_a_place_mentions_runs_by_url(healed, capsys):
    with records.create_record("a03cd7", ["redis://db"], ["db:6379/0"]):
        assert main(["heal"]) == 0 and "kept run a03cd7, which is in progress on db:6379/0" in capsys.readouterr().out
    assert main(["heal", "--ssh-hosts", "db1"]) == 0 and "a03cd7" not in capsys.readouterr().out


def test_kept_cluster_is_live_while_a_live_run_is_attached_to_it(monkeypatch):
    monkeypatch.setattr(docker_leftovers, "is_owner_alive", lambda labels: "alive" in labels)
    runs = {"kept": [{}], "dead": [{}], "user": [{"alive": "1", docker_leftovers.ATTACHED: "sb-kept-n1"}]}
    assert docker_leftovers._find_living(runs, {}) == {"kept", "user"}


def test_live_run_that_an_ssh_host_reports_is_ended_only_by_the_second_pass(monkeypatch, capsys):
    passes = []

    def sweep(host, ssh, everyone):
        passes.append(everyone)
        return (["removed its folder"], [], []) if everyone else ([], [], ["f5adc3"])

    monkeypatch.setattr(ssh_leftovers, "_heal", sweep)
    monkeypatch.setattr(heal_command, "list_registered", lambda group: pytest.fail("this machine's clusters were visited"))
    assert heal_command.heal_command(True, Ssh(("127.0.0.1",)), confirmed=True) == 0 and passes == [False, True]
    assert capsys.readouterr().out.endswith("1 leftover removed; nothing is left\n")


def test_live_run_in_a_namespace_is_ended_only_by_the_second_pass(monkeypatch, tmp_path):
    deleted = []
    lock = SimpleNamespace(read=lambda: {"data": {"run": "f5adc3"}}, is_alive=lambda held: True, delete=lambda: deleted.append("lock"))
    monkeypatch.setattr(maintenance, "connect", lambda attach: SimpleNamespace(namespace="shop", read_json=lambda *_, **__: {}))
    monkeypatch.setattr(maintenance, "NamespaceLock", lambda *_: lock)
    monkeypatch.setattr(records, "list_state_folders", lambda: [tmp_path / "state"])
    pods = Attach(context="dev", namespace="shop")
    assert heal_command.heal_command(False, Ssh(), pods) == 0 and not deleted
    assert heal_command.heal_command(True, Ssh(), pods, confirmed=True) == 0 and deleted == ["lock"]


@pytest.mark.skipif(sys.platform != "linux", reason="local nodes are found through /proc")
def test_local_node_is_listed_and_spared_while_its_owner_lives():
    live, dead = secrets.token_hex(3), secrets.token_hex(3)
    with contextlib.ExitStack() as stack:
        nodes = {}
        for run, owner in ((live, local_leftovers.process_identity(os.getpid())), (dead, f"{os.getpid()}:0")):
            env = {RUN_ENV_VAR: run, NODE_ENV_VAR: "n1", local_leftovers.OWNER_ENV_VAR: owner}
            nodes[run] = stack.enter_context(subprocess.Popen(["/bin/sh", "-c", "echo; read x"], env=env, stdin=PIPE, stdout=PIPE))
            nodes[run].stdout.readline()
        assert {f"run {live}", f"run {dead}"} & set(local_leftovers.list_live_runs()) == {f"run {live}"}
        for run in nodes:
            local_leftovers.kill_leftovers(False, print, only=run)
        assert nodes[dead].wait() == -signal.SIGKILL and nodes[live].poll() is None


def test_live_run_by_url_is_not_called_nothing(monkeypatch, tmp_path, capsys):
    monkeypatch.setattr(heal_command, "list_registered", lambda group: [])
    monkeypatch.setattr(records, "list_state_folders", lambda: [tmp_path / "state"])
    with records.create_record("a03cd7", ["redis://db"], ["db:6379/0"]):
        assert main(["heal"]) == 0 and capsys.readouterr().out.endswith("nothing is left of dead runs\n")
