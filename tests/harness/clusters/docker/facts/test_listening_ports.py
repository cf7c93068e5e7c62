"""A container's ports are read through a process that lasts."""

import os
import socket
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.docker.facts.facts import read_listening_ports

ENDED_PID = 2**22 + 1  # above any that Linux gives out


@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
def test_a_health_check_that_is_listed_first_and_has_ended_hides_no_port(monkeypatch):
    own_command = Path("/proc/self/cmdline").read_text().replace("\0", " ")
    listed = {"Titles": ["PID", "COMMAND"], "Processes": [[str(ENDED_PID), "pg_isready"], [str(os.getpid()), own_command]]}
    api = SimpleNamespace(top=lambda *_, **__: listed)
    engine = SimpleNamespace(api=api, is_podman=False, read_socket_tables=lambda pids: {})
    # Ports on loopback do not count, so take that of a socket from the table's text.
    monkeypatch.setattr("splitbrain.harness.clusters.docker.facts.facts.parse_listening_ports", lambda table: table)
    with socket.create_server(("127.0.0.1", 0)) as server:
        tables = read_listening_ports(engine, {"n1": {"Id": "1", "State": {"Running": True, "Pid": os.getpid()}}})
        assert f":{server.getsockname()[1]:04X} " in tables["n1"]
