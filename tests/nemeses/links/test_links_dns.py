"""Tests of the DNS fault with real queries to a small name server, before, during and after the fault."""

import json
import os
import subprocess
import sys

import pytest

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.core.protocols.cluster import NodeLocation
from splitbrain.nemeses.agent.links import dns
from splitbrain.nemeses.agent.network import nft
from testkit.nemeses.lab import NET, Harness, Lab, bare_agent, needs_lab, until

SERVER_SCRIPT = """
import socket, sys
udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
udp.bind((sys.argv[1], 53))
print("ready", flush=True)
while True:
    data, sender = udp.recvfrom(999)
    udp.sendto(data[:2] + b"\\x84\\x00" + data[4:], sender)
"""
QUERY_SCRIPT = """
import os, socket, sys
server = next(line.split()[1] for line in open("/etc/resolv.conf") if line.startswith("nameserver"))
print("ready", flush=True)
while os.read(0, 2):
    asker = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    asker.settimeout(0.3)
    try:
        asker.sendto(b"\\1\\2\\1\\0\\0\\1" + bytes(6) + b"\\2n3\\0\\0\\1\\0\\1", (server, 53)); asker.recv(999); print("answer", flush=True)
    except OSError as error: print(type(error).__name__, flush=True)
"""


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    made = Lab()
    resolv = tmp_path_factory.mktemp("dns") / "resolv.conf"
    resolv.write_text(f"nameserver {NET}3\n")
    server = subprocess.Popen(
        ["nsenter", "--net=" + made.netns("n3"), sys.executable, "-I", "-c", SERVER_SCRIPT, NET + "3"], stdout=subprocess.PIPE, text=True
    )
    assert server.stdout.readline() == "ready\n"
    inner = 'mount --bind "$1" /etc/resolv.conf && exec "$2" -I -u -c "$3"'
    command = [
        "nsenter",
        "--net=" + made.netns("n1"),
        "unshare",
        "--mount",
        "sh",
        "-c",
        inner,
        "sh",
        str(resolv),
        sys.executable,
        QUERY_SCRIPT,
    ]
    made.asker = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
    assert made.asker.stdout.readline() == "ready\n"
    yield made
    for process in (server, made.asker):
        process.kill()
        process.wait()
    made.close()


@pytest.fixture
async def plane(lab):
    made = AgentBackend(lab, lambda event: None, lambda line: None)
    await made.open()
    yield made
    await made.close()


@pytest.fixture(autouse=True)
def asker_is_the_node(lab, monkeypatch):
    ordinary = lab.place

    async def place(node):
        found = await ordinary(node)
        return NodeLocation([lab.asker.pid], *found[1:]) if node == "n1" else found

    monkeypatch.setattr(lab, "place", place)


def resolves(lab):
    lab.asker.stdin.write("?\n")
    return lab.asker.stdout.readline().strip()


def tables(lab):
    return subprocess.run(["nsenter", "--net=" + lab.netns("n1"), "nft", "list", "tables"], capture_output=True, text=True).stdout


needs_nft = pytest.mark.skipif(not any(os.path.exists(f"{where}/nft") for where in ("/usr/sbin", "/sbin")), reason="nft not installed")
pytestmark = [pytest.mark.cluster, pytest.mark.timing, needs_lab, needs_nft]


@pytest.mark.slow
async def test_queries_time_out_during_the_fault_and_succeed_afterwards(lab, plane):
    assert resolves(lab) == "answer"
    found = await plane.dns("1", ["n1"])
    assert found["in_place"] and found["nodes"]["n1"]["proof"] == "probe", found
    assert [resolves(lab) for _ in range(3)] == ["TimeoutError"] * 3
    assert lab.hears("n1") == {"2", "2v6", "3", "3v6"}  # nothing else is touched
    assert (await plane.dns("2", ["n1", "n2"]))["in_place"]
    assert (await plane.undo("2"))["in_place"]
    assert resolves(lab) == "TimeoutError"
    evidence = await plane.undo("1")
    assert evidence["in_place"] and evidence["exercised"], evidence
    assert evidence["nodes"]["n1"]["answers_dropped"] >= 3
    assert resolves(lab) == "answer" and tables(lab) == ""


@pytest.mark.slow
@pytest.mark.parametrize("victims", [("pid",), ("watchdog", "pid")], ids=["agent", "both"])
def test_names_resolve_again_after_the_agent_is_killed(lab, victims):
    with bare_agent(lab.agent_argv()) as ask:
        opened = ask("open", run=lab.run_id, lease_s=1.0)
        assert ask("dns", token="1", nodes=lab.places())["in_place"]
        assert resolves(lab) == "TimeoutError"
        for victim in victims:
            os.kill(opened[victim], 19 if victim == "watchdog" else 9)
        if len(victims) == 2:
            os.kill(opened["watchdog"], 9)
    until(lambda: resolves(lab) == "answer", 4)
    heal = [*lab.agent_argv(), "heal", lab.run_id, str(lab.asker.pid), *(str(lab.services[n].pid) for n in ("n2", "n3"))]
    done = json.loads(subprocess.run(heal, capture_output=True, check=True, text=True).stdout)
    assert done["left"] == [] and tables(lab) == ""


@pytest.mark.slow
@needs_lab
def test_dns_fault_lasts_until_both_harnesses_have_ended_it(lab):
    """Dropped answers count for both, and the first undo succeeds although names do not resolve yet."""
    ordinary = {**lab.places()["n1"], "pids": [lab.asker.pid]}
    two = [Harness(lab, f"{name}{os.getpid()}", links=True) for name in ("one", "two")]
    try:
        for each in two:
            assert each.ask("dns", token="1", nodes={"n1": ordinary})["in_place"]
        assert resolves(lab) == "TimeoutError"
        evidence = two[0].ask("undo", token="1")
        assert evidence["in_place"] and evidence["exercised"] and f"run {two[1].run}" in evidence["nodes"]["n1"]["note"], evidence
        assert resolves(lab) == "TimeoutError"
        evidence = two[1].ask("undo", token="1")
        assert evidence["in_place"] and evidence["exercised"] and resolves(lab) == "answer", evidence
    finally:
        for each in two:
            each.close()


REFUSED = """/dev/stdin:1:1-2: Error: Could not process rule: Operation not supported
table inet splitbrain_try_2613 {
^^
/dev/stdin:1:12-30: Error: No such file or directory; did you mean chain 'count' in table bridge 'splitbrain_one1'?
"""  # a kernel without inet tables


@pytest.mark.parametrize(
    ("program", "why", "mend"),
    [
        (
            f"#!/bin/sh\ncat >&2 <<'END'\n{REFUSED}END\nexit 1\n",
            "nft: Could not process rule: Operation not supported",
            "use a kernel with nftables inet tables",
        ),
        ("", "the program nft is not installed", "install nftables"),
    ],
)
def test_missing_inet_tables_give_a_short_reason_and_a_hint(monkeypatch, tmp_path, program, why, mend):
    stand_in = tmp_path / "nft"
    stand_in.write_text(program)
    stand_in.chmod(0o755)
    monkeypatch.setattr(nft.shutil, "which", lambda *_, **__: str(stand_in) if program else None)
    found = dns.mechanism()
    assert not found["works"] and found["why"] == why and found["mend"].startswith(mend), found
