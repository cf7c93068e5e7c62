"""A child's connections go where its gate sends them."""

import contextlib
import errno
import os
import select
import socket
import subprocess
import sys

import pytest

from splitbrain.harness.clusters.clients.connect_gate import ConnectGate, explain_missing_gate

CONNECTS = {
    "blocking": "socket.socket().connect(('127.0.0.1', PORT))",
    "non-blocking": "socket.create_connection(('localhost', PORT), 20)",
    "as Java does": "socket.socket(socket.AF_INET6).connect(('::ffff:127.0.0.1', PORT))",
    "thread": "threading.Thread(target=socket.create_connection, args=[('127.0.0.1', PORT)]).start()",
    "grandchild": "os.wait() if os.fork() else socket.create_connection(('127.0.0.1', PORT))",
}


@pytest.fixture(scope="module", autouse=True)
def require_gate():
    if reason := explain_missing_gate():
        pytest.skip(reason)


@pytest.fixture
def servers():
    with socket.create_server(("127.0.0.1", 0)) as original, socket.create_server(("127.0.0.1", 0)) as copy:
        yield original, copy


def run_behind_gate(code, route, servers):
    """Return the child's stderr, and the servers that it reached. PORT is the first one's."""
    code = "import os, socket, threading\n" + code.replace("PORT", str(servers[0].getsockname()[1]))
    with contextlib.closing(ConnectGate(route)) as gate:
        done = subprocess.run([sys.executable, "-S", "-c", code], preexec_fn=gate.enter, capture_output=True, text=True, timeout=60)
    return done.stderr, select.select(servers, [], [], 0)[0]


@pytest.mark.costly
@pytest.mark.parametrize("how", CONNECTS)
def test_connection_is_redirected(servers, how):
    assert run_behind_gate(CONNECTS[how], lambda *_: servers[1].getsockname(), servers) == ("", [servers[1]])


def test_other_connections_are_left_alone(servers):
    unix = "s = socket.socket(socket.AF_UNIX); s.bind(''); s.listen(); socket.socket(socket.AF_UNIX).connect(s.getsockname())\n"
    assert run_behind_gate(unix + CONNECTS["blocking"], lambda *address: address, servers) == ("", [servers[0]])


def test_connection_is_refused(servers):
    def refuse(host, port):
        raise OSError(errno.ECONNREFUSED, "")

    stderr, reached = run_behind_gate(CONNECTS["non-blocking"], refuse, servers)
    assert "ConnectionRefusedError" in stderr and not reached


def test_unused_gate_leaves_nothing_open():
    before = set(os.listdir("/dev/fd"))
    ConnectGate(lambda *address: address).close()
    assert len(os.listdir("/dev/fd")) <= len(before)
