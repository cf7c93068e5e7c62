"""Tests that a fault which lapsed or was bypassed is reported, and that no verdict rests on it."""

import os
import socket
import struct
import subprocess
import sys
from random import Random

import pytest

from splitbrain.harness.clusters.kubernetes.faults.fleet import PodFleet
from splitbrain.harness.clusters.kubernetes.faults.services import Service
from splitbrain.harness.clusters.local import relay_bypass
from splitbrain.harness.clusters.local.relay_bypass import find_bypasses
from splitbrain.nemeses.agent import effects, serve
from splitbrain.nemeses.agent.links import dns
from splitbrain.nemeses.agent.network import patterns
from splitbrain.nemeses.agent.network.nft import NftError
from splitbrain.nemeses.agent.network.packet_sockets import IP4, attach_filter
from splitbrain.nemeses.agent.pods import services
from splitbrain.nemeses.agent.undo.ledger import Ledger
from tests.checkers.coverage_runs import S, check_coverage, log_with_enough_ops

WHY = "traffic from n1 to n2 bypassed it (VRRP from 10.0.0.1 to 224.0.0.18); install nftables"
PARTITION = {"partition": {"possible": True}}


def log_bypassed_partition():
    log = log_with_enough_ops().fault("partition", 11 * S, 12 * S)
    log.ops[-1].value["evidence"]["unverified"] = WHY
    return log


def test_verdict_does_not_rest_on_a_bypassed_fault():
    verdict = check_coverage(log_bypassed_partition(), faults=PARTITION)
    assert verdict.valid == "unknown" and f"never verified to be in effect ({WHY})" in verdict.reason


def test_bypassed_fault_is_mentioned_beside_a_verified_one():
    verdict = check_coverage(log_bypassed_partition().fault("partition", 13 * S, 14 * S), faults=PARTITION)
    assert verdict.valid is True and verdict.facts["faults"]["partition"]["exercised"] == 1
    assert f"partition was not verified once ({WHY})" in verdict.facts["not_exercised"]


def test_effect_of_a_killed_runs_fault_is_not_measured():
    log = log_with_enough_ops().fault("partition", 11 * S, 12 * S)
    del log.ops[-2:]
    verdict = check_coverage(log, faults=PARTITION, events=[{"event": "phase", "phase": "fault"}])
    assert "not measured" in verdict.facts["faults"]["partition"]["why"]


@pytest.fixture
def agent(monkeypatch):
    """An agent with a DNS fault that is exercised."""
    made = serve.Agent(Ledger())
    made.effects.dns._faults["1"] = ({"n1"}, 0.0)
    monkeypatch.setattr(made.effects.dns, "undo", lambda token: {"exercised": True, "in_place": True})
    monkeypatch.setattr(made.ledger.claims, "renew", lambda: None)
    return made


def refuse(*arguments):
    raise NftError("nft: no table")


def assert_unverified(agent, why):
    found = agent.effects.undo("1")
    assert not found["exercised"] and why in found["unverified"], found


def test_failed_renewal_of_a_dns_fault_is_reported(agent, monkeypatch):
    monkeypatch.setattr(dns, "run_nft", refuse)
    agent.effects.dns._blocked["n1"] = dns._Blocked("", True, 0)
    agent.tick()
    assert_unverified(agent, "n1: nft: no table")


def test_node_that_is_down_needs_no_renewal(agent):
    agent.effects.dns._blocked["n1"] = dns._Blocked("/proc/0/ns/net", True, 0)
    agent.tick()
    assert agent.effects.undo("1") == {"exercised": True, "in_place": True}


def test_late_renewal_is_reported(agent, monkeypatch):
    agent.tick()
    later = effects.time.monotonic() + agent.ledger.lease_s + 1
    monkeypatch.setattr(effects.time, "monotonic", lambda: later)
    assert_unverified(agent, "did not renew it within its lease")


def test_failed_renewal_of_the_shared_record_is_reported(agent, monkeypatch):
    monkeypatch.setattr(agent.ledger.claims, "renew", lambda: os.stat("/proc/0"))
    agent.tick()
    assert_unverified(agent, "the shared record of active faults was not renewed")


def test_failed_renewal_of_the_rules_for_services_is_raised(monkeypatch):
    manager = services.ServiceCuts(Ledger(), type("Cuts", (), {})())
    manager._rules = "some"
    monkeypatch.setattr(services, "run_nft", refuse)
    with pytest.raises(NftError):
        manager.tick()


@pytest.mark.parametrize(("seen_as", "is_hidden"), [("10.0.0.1", False), ("192.168.0.9", True)])
async def test_answers_through_a_masquerading_service_are_named(seen_as, is_hidden):
    fleet = PodFleet(["n1", "n2"], None, lambda: [Service("db", ["10.96.0.2"], 80, frozenset({"n2"}), 1)])
    places = {"n1": {"addresses": [["ssh", "10.0.0.1"]]}, "n2": {"addresses": [["ssh", "10.0.0.2"], ["service", "10.96.0.2"]]}}

    class Agent:
        def __init__(self, *connection):
            self.connection = connection

        async def call(self, do, **fields):
            return {"connections": [self.connection]}

    fleet._links = {"n1": Agent("10.0.0.1", 4000, "10.96.0.2", 80), "n2": Agent("10.0.0.2", 80, seen_as, 4000)}
    assert ("through the Service at 10.96.0.2" in await fleet._explain_masqueraded_answers([("n2", "n1")], places)) == is_hidden
    assert await fleet._explain_masqueraded_answers([("n1", "n2")], places) == ""


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    ("script", "run", "says"),
    [
        ("pass", "run", None),
        ("kept = socket.socket(type=socket.SOCK_DGRAM); kept.bind(('127.0.0.1', 0))", "run", "n2 receives UDP on port"),
        ("kept = socket.create_connection(('127.0.0.1', PORT))", "run", "connected directly"),
        ("kept = socket.create_connection(('127.0.0.1', PORT))", "hidden", "a process of n2 hides its environment"),
    ],
)
def test_ways_around_the_relays_are_found(script, run, says):
    def start(code, run):
        argv = [sys.executable, "-c", f"import socket; {code}; input()"]
        return subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env={"SPLITBRAIN_RUN": run})

    accept = "; kept = server.accept(); print(flush=True)" * ("PORT" in script)
    with start(f"server = socket.create_server(('127.0.0.1', 0)); print(server.getsockname()[1], flush=True){accept}", "run") as n1:
        with start(script.replace("PORT", n1.stdout.readline().strip()) + "; print(flush=True)", run) as n2:
            assert n2.stdout.readline() and (not accept or n1.stdout.readline())
            found = find_bypasses("run", {"n1": [n1.pid], "n2": [n2.pid]}, {"n1": "127.0.0.1", "n2": "127.0.0.2"}, [("n1", "n2")])
            n2.communicate("\n")
        n1.communicate("\n")
    assert says in found["n1", "n2"] if says else found == {}


@pytest.mark.parametrize("has_exited", [False, True])
def test_live_process_that_may_not_be_inspected_is_a_way_around_the_relays(monkeypatch, has_exited):
    def deny(pid):
        raise PermissionError

    monkeypatch.setattr(relay_bypass, "read_environment", deny)
    with subprocess.Popen(["sh", "-c", "echo; read line"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as n1:
        n1.stdout.readline()
        if has_exited:
            n1.kill()
            os.waitid(os.P_PID, n1.pid, os.WEXITED | os.WNOWAIT)
        found = find_bypasses("run", {"n1": [n1.pid], "n2": []}, {"n1": "127.0.0.1", "n2": "127.0.0.2"}, [("n1", "n2")])
    assert found == {} if has_exited else "a process of n1 hides its environment" in found["n1", "n2"]


def test_linux_and_python_agree_on_which_patterns_match():
    rng, matches = Random(1), 0

    def draw_patterns():
        sizes = [rng.sample(range(30, 34), rng.randint(1, 3)) for _ in range(rng.randint(0, 2))]
        sources = [patterns.match_address(f"127.0.0.{rng.randint(1, 2)}", True) for _ in sizes]
        lengths = [patterns.Test(patterns.NETWORK + 2, 2, tuple(each), rng.random() < 0.5) for each in sizes]
        return [(*source, length) for source, length in zip(sources, lengths)]

    for _ in range(200):
        wanted, ignored, size, source = draw_patterns(), draw_patterns()[:1], rng.randint(2, 5), f"127.0.0.{rng.randint(1, 2)}"
        with socket.socket(type=socket.SOCK_DGRAM) as receiver, socket.socket(type=socket.SOCK_DGRAM) as sender:
            receiver.bind(("127.0.0.1", 0))
            receiver.settimeout(10)
            last = (patterns.Test(patterns.NETWORK + 2, 2, (29,)),)  # a datagram of one byte ends the round
            attach_filter(
                receiver,
                patterns.pack_program(
                    patterns.compile_patterns([last, *wanted], [(*e, last[0]._replace(negated=True)) for e in ignored], 99)
                ),
            )
            sender.bind((source, 0))
            for length in (size, 1):
                sender.sendto(bytes(length), receiver.getsockname())
            frame = patterns.Frame(IP4, 0, 1, b"", struct.pack(">2xH8x", 28 + size) + socket.inet_aton(source) + bytes(4))
            expected = any(map(frame.matches, wanted)) and not any(map(frame.matches, ignored))
            assert (len(receiver.recv(99)) == size) == expected
            matches += expected
    assert 20 < matches < 180


@pytest.mark.parametrize("is_lasting", [False, True])
def test_process_that_escapes_a_clock_fault_is_reported(monkeypatch, is_lasting):
    clocks = effects.Clocks(Ledger())
    clocks._faults["1"], clocks._start_times["1"], clocks._refused["n1"] = {"n1": None}, 0.0, "earlier"
    monkeypatch.setattr(clocks, "_patch_node", lambda node: clocks._refused.update({node: "refused"} if is_lasting else {}))
    monkeypatch.setattr(clocks, "_release", lambda node: ([], []))
    assert clocks.undo("1").get("unverified") == ("refused" if is_lasting else None)
