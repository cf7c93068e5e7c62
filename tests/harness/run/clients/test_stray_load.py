"""Only writes that reached no node, and did go somewhere else, make a run unknown."""

import contextlib
import itertools
import socket
import subprocess
import sys
from types import SimpleNamespace

import pytest

from splitbrain.harness.check.checking import check_case
from splitbrain.harness.check.jobs.case import CheckRequest, read_case
from splitbrain.harness.check.rules.stray_load import STRAY_LOAD
from splitbrain.harness.clusters.docker.network import arrivals as counters
from splitbrain.harness.core.op import INFO, INVOKE, OK, Op
from splitbrain.harness.run.clients.stray_load import SAMPLE_EVERY_NS, StrayLoadWatch
from testkit.harness.stored_runs import write_stored_run

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
# It serves one connection as an orphan, since the run's descendants count as its clients.
ECHO_SERVER = """
import os, socket, sys
listener = socket.create_server(("127.0.0.1", 0))
if os.fork():
    sys.exit(print(listener.getsockname()[1]))
os.close(1)
onward = [socket.create_connection(("127.0.0.1", port)) for port in sys.argv[1:]]
listener.settimeout(60)
client = listener.accept()[0]
while data := client.recv(1):
    client.send(data)
"""


def is_reported(arrivals=lambda: 7, sends=lambda index: True, f="add", outcome=OK, is_proxy=False, is_node=False, sent=None):
    def count_arrivals(is_complete):
        return arrivals() if is_complete or sent is None else sent

    with contextlib.ExitStack() as stack:
        node_port = stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
        port = int(subprocess.check_output([sys.executable, "-S", "-c", ECHO_SERVER, *[str(node_port)] * is_proxy]))
        client = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
        cluster = SimpleNamespace(count_arrivals=count_arrivals, may_lead_to_nodes=lambda host, port: is_node or port == node_port)
        reports = []
        watch = StrayLoadWatch(cluster, ["read"], lambda address, writes: reports.append(address))
        for index in range(30):
            watch.observe(Op(-1, index * SAMPLE_EVERY_NS, 0, INVOKE, f, index))
            if sends(index):
                client.send(b".")
                client.recv(1)
            watch.observe(Op(-1, index * SAMPLE_EVERY_NS, 0, outcome, f, index))
    assert reports in ([], [f"127.0.0.1:{port}"])
    return bool(reports)


def test_writes_to_another_server_are_reported():
    assert is_reported()


def test_other_traffic_to_the_nodes_does_not_hide_them():
    reads = itertools.count()
    assert is_reported(arrivals=lambda: next(reads) // 3)


INNOCENT = {
    "a proxy passes each on": {"arrivals": itertools.count().__next__},
    "the forwarder, which this machine's counters miss": {"arrivals": itertools.count().__next__, "sent": 0},
    "a proxy passes them on later": {"is_proxy": True},
    "a published port": {"is_node": True},
    "a remote Engine": {"arrivals": lambda: None},
    "a Unix socket, and an idle connection": {"sends": lambda index: False},
    "a Unix socket, and metrics": {"sends": lambda index: index % 3 == 0},
    "reads from a cache": {"f": "read"},
    "no acknowledgement": {"outcome": INFO},
}


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("case", INNOCENT)
def test_other_ways_are_not_reported(case):
    assert not is_reported(**INNOCENT[case])


def test_a_stray_load_withdraws_the_verdict(tmp_path):
    case = read_case(write_stored_run(tmp_path / "20260101T000000-x-abcdef", 400), CheckRequest())
    assert check_case(case, CheckRequest()).valid != "unknown"
    case.context.events.append({"time": 1, "event": STRAY_LOAD, "address": "127.0.0.1:7001", "writes": 5})
    assert check_case(case, CheckRequest()).valid == "unknown"


@pytest.mark.parametrize(("interface", "is_arrival"), [("br-own", True), ("docker0", False), ("eth0", False)])
def test_a_packet_for_an_application_in_the_nodes_network_counts(monkeypatch, interface, is_arrival):
    node = SimpleNamespace(pid=1, netns=1, bridges={"own": "br-own", "bridge": "docker0"})
    monkeypatch.setattr(counters, "_read_column", lambda process, column: {} if process == node.pid else {interface: 1})
    assert bool(counters.count_arrivals([node], is_complete=True)) is is_arrival
