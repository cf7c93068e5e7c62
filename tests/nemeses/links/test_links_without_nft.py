"""Tests that policy rules, which have no lease, are cleaned up when nodes go down or runs die."""

import errno
import json
import os
import socket
import subprocess

import pytest

from splitbrain.nemeses.agent.links.blackhole import BlackholeRules
from splitbrain.nemeses.agent.network.policy_rules import Rules
from testkit.nemeses.lab import NET, Harness, Lab, needs_lab, without_nft

pytestmark = [pytest.mark.cluster, pytest.mark.timing, needs_lab]
ALL = {"1", "1v6", "2", "2v6", "3", "3v6"}


@pytest.fixture
def lab(monkeypatch):
    made = Lab()
    monkeypatch.setattr(made, "agent_argv", lambda: without_nft(made))
    yield made
    made.close()


@pytest.fixture
def harness(lab):
    """A function that starts a run's agent. All of them are closed after the test."""
    made = []

    def begin(name):
        made.append(Harness(lab, f"{name}{os.getpid()}", links=True, silence_s=60.0))
        return made[-1]

    yield begin
    for each in made:
        each.close()


def cut(harness, one, other, token="1"):
    found = harness.ask("cut", token=token, pairs=[[one, other], [other, one]], nodes=harness.lab.places())
    assert found["in_place"] and found["mechanism"] == "blackhole policy rules at the receiver", found


def rules(lab, node):
    done = subprocess.run(["nsenter", "--net=" + lab.netns(node), "ip", "rule"], capture_output=True, text=True, check=True)
    return done.stdout.splitlines()


@pytest.mark.slow
def test_heal_removes_a_dead_runs_rules_but_not_a_live_runs(lab, harness):
    before = rules(lab, "n2")
    dead, live = harness("dead"), harness("live")
    cut(dead, "n1", "n2")
    cut(dead, "n2", "n3", "2")
    cut(live, "n2", "n3")
    dead.kill()
    assert lab.hears("n2") == set()
    heal = [*Lab.agent_argv(lab), "heal", dead.run, *(str(service.pid) for service in lab.services.values())]
    done = json.loads(subprocess.run(heal, capture_output=True, text=True, check=True).stdout)
    assert f"the rule blocking {NET}1" in done["removed"] and done["left"] == []
    assert lab.hears("n2") == {"1", "1v6"} and lab.hears("n1") == ALL - {"1", "1v6"}
    assert live.ask("undo", token="1")["in_place"]
    assert lab.hears("n2") == ALL - {"2", "2v6"} and rules(lab, "n2") == before


@pytest.mark.slow
def test_vanished_namespace_does_not_prevent_unblocking_other_links(lab, harness):
    run = harness("one")
    cut(run, "n1", "n2")
    cut(run, "n1", "n3", "2")
    for process in (lab.services["n3"], lab.holders["n3"]):
        process.kill()
        process.wait()
    assert run.ask("undo", token="1")["in_place"]
    assert lab.hears("n2") == {"1", "1v6"}


def test_partition_is_undone_on_a_kernel_without_ipv6(lab, monkeypatch):
    ask, before = Rules._request, rules(lab, "n2")

    def only_v4(self, kind, flags, family, *rest):
        if family == socket.AF_INET6:
            raise OSError(errno.EAFNOSUPPORT, os.strerror(errno.EAFNOSUPPORT))
        ask(self, kind, flags, family, *rest)

    monkeypatch.setattr(Rules, "_request", only_v4)
    cuts = BlackholeRules()
    cuts.set_blocked([(f"{NET}1", f"{NET}2")], {f"{NET}2": lab.netns("n2")})
    assert lab.hears("n2") == ALL - {"1", "2", "2v6"}
    cuts.remove()
    assert lab.hears("n2") == ALL - {"2", "2v6"} and rules(lab, "n2") == before
