"""Tests of resets with real TCP peers: both ends get ECONNRESET at once, idle or busy, and other and new connections are unaffected."""

import json
import subprocess
import sys

import pytest

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.nemeses.agent.links import resets
from splitbrain.nemeses.agent.processes import procfs
from testkit.nemeses.lab import NET, Lab, needs_lab
from tests.nemeses.host_lab import Hosts

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

PEER = """
import errno, json, os, select, socket, sys, time
listen, others, busy = sys.argv[1], json.loads(sys.argv[2]), sys.argv[3] == "busy"
family = lambda address: socket.AF_INET6 if ":" in address else socket.AF_INET
servers = [socket.create_server((address, 9200), family=family(address)) for address in listen.split(",")]
print("ready", flush=True)
os.read(0, 3)
peers = {}
for address in others: peers[socket.create_connection((address, 9200), 3)] = "to " + address
ended = []
while True:
    for each in select.select([sys.stdin, *servers, *peers], [], [], 0.001)[0]:
        if each is sys.stdin:
            if not os.read(0, 2): sys.exit()
            print(json.dumps({"ended": sorted(ended), "open": sorted(peers.values())}), flush=True)
        elif each in servers:
            made, peer = each.accept()
            peers[made] = "from " + peer[0]
        else:
            try: gone = each.recv(1 << 16) == b"" and "eof"
            except OSError as error: gone = errno.errorcode[error.errno]
            if gone: ended.append([peers.pop(each), gone]); each.close()
    for each in list(peers) if busy else ():
        try: each.send(b"x" * 3000, socket.MSG_DONTWAIT)
        except BlockingIOError: pass
        except OSError as error: ended.append([peers.pop(each), errno.errorcode[error.errno]]); each.close()
"""


class Peers:
    """A peer in each node; n1 connects to n2 and n3 on both families, and n2 to n3."""

    def __init__(self, lab, kind):
        to = {"n1": [NET + "2", "fd77::2", NET + "3"], "n2": [NET + "3"], "n3": []}
        self.all = {}
        for name, others in to.items():
            command = ["nsenter", "--net=" + lab.netns(name), sys.executable, "-I", "-c", PEER]
            command += [f"{NET}{name[1:]},fd77::{name[1:]}", json.dumps(others), kind]
            self.all[name] = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
            assert self.all[name].stdout.readline() == "ready\n"
        for peer in self.all.values():
            peer.stdin.write("go\n")
        while sum(len(self.ask(name)["open"]) for name in to) < 8:
            pass

    def ask(self, name):
        self.all[name].stdin.write("?\n")
        return json.loads(self.all[name].stdout.readline())

    def close(self):
        for peer in self.all.values():
            peer.kill()
            peer.wait()


@pytest.fixture(scope="module", params=[Lab, Hosts], ids=["bridge", "hosts"])
def lab(request):
    made = request.param()
    yield made
    made.close()


@pytest.fixture
async def plane(lab):
    made = AgentBackend(lab, lambda event: None, lambda line: None)
    await made.open()
    yield made
    await made.close()


@pytest.mark.slow
@needs_lab
@pytest.mark.parametrize("kind", ["idle", "busy"])
async def test_both_ends_see_a_reset_and_nobody_else_does(lab, plane, kind):
    peers = Peers(lab, kind)
    try:
        found = await plane.reset("1", [("n1", "n2"), ("n2", "n1")])
        assert found["in_place"] and found["exercised"] and found["connections"] == 2, found
        assert found["pairs"] == [{"src": "n1", "dst": "n2", "before": 2, "after": 0, "in_place": True}]
        assert found["took_ms"] < 3000
        one, two, three = (peers.ask(name) for name in ("n1", "n2", "n3"))
        broken = {"ECONNRESET", "EPIPE"} if kind == "busy" else {"ECONNRESET"}
        assert [who for who, _ in one["ended"]] == ["to 198.18.77.2", "to fd77::2"] and {how for _, how in one["ended"]} <= broken, one
        assert [who for who, _ in two["ended"]] == ["from 198.18.77.1", "from fd77::1"] and {how for _, how in two["ended"]} <= broken, two
        assert (one["open"], two["open"]) == (["to 198.18.77.3"], ["to 198.18.77.3"])
        assert three == {"ended": [], "open": ["from 198.18.77.1", "from 198.18.77.2"]}
        again = await plane.reset("2", [("n1", "n2")])
        assert again["in_place"] and not again["exercised"] and again["connections"] == 0
        assert await plane.traces() == []
    finally:
        peers.close()


@pytest.mark.slow
@needs_lab
async def test_reset_behind_a_partition_reports_that_new_connections_fail(lab, plane):
    await plane.cut("1", [("n1", "n2")])
    found = await plane.reset("2", [("n1", "n2")])
    assert not found["in_place"] and "a new connection from n1 to n2 fails" in found["why"]
    await plane.undo("1")


def test_proc_endpoints_are_parsed():
    assert procfs._parse_address("0100007F:1F90") == ("127.0.0.1", 8080)
    assert procfs._parse_address("0000000000000000FFFF00000100007F:0016") == ("127.0.0.1", 22)
    assert procfs._parse_address("B80D0120000000000000000001000000:0050") == ("2001:db8::1", 80)


def test_built_segment_parses_back():
    for own, peer in (("198.18.0.1", "198.18.0.2"), ("fd77::1", "fd77::2")):
        end = resets.TcpConnection(own, 4000, peer, 80)
        made = resets.build_segment(end, (b"\1" * 6, b"\2" * 6), resets.RST, 0xFFFFFFFE, 7)
        assert resets.parse_segment(made) == (end, resets.RST, 0xFFFFFFFE, 7)


@pytest.mark.slow
@needs_lab
async def test_reset_works_over_a_slow_link(lab, plane):
    peers = Peers(lab, "idle")
    try:
        assert (await plane.shape("1", [("n1", "n2")], delay_ms=1200))["in_place"]  # no new connection within the second that it is given
        found = await plane.reset("2", [("n1", "n2")])
        assert found["in_place"] and found["connections"] == 2, found
        assert {how for name in ("n1", "n2") for _, how in peers.ask(name)["ended"]} == {"ECONNRESET"}
        assert (await plane.undo("1"))["in_place"]
    finally:
        peers.close()


def own_port(lab, peer):
    """Return the local port of n1's connection to this address."""
    command = ["nsenter", "--net=" + lab.netns("n1"), "ss", "-Htn", f"dst {peer}"]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()[3].rpartition(":")[2]


@pytest.mark.slow
@needs_lab
async def test_harness_connection_between_hosts_is_not_reset(lab, plane):
    if not isinstance(lab, Hosts):
        pytest.skip("elsewhere the controller has none between nodes")
    peers = Peers(lab, "idle")
    try:
        await lab.fleet.call("keep", connections=[[NET + "1", own_port(lab, NET + "2"), NET + "2", "9200"]])
        found = await plane.reset("1", [("n1", "n2")])
        assert found["in_place"] and found["connections"] == 1, found
        assert f"to {NET}2" in peers.ask("n1")["open"] and [who for who, _ in peers.ask("n1")["ended"]] == ["to fd77::2"]
    finally:
        peers.close()
