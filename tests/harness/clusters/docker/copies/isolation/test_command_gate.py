"""A user's command cannot reach the original's published port, even if it does not name it."""

import contextlib
import select
import shlex
import socket
import sys
import threading

import pytest

from splitbrain.harness.clusters.clients.connect_gate import explain_missing_gate
from splitbrain.harness.clusters.docker.copies.isolation import command_gate
from splitbrain.harness.clusters.docker.copies.start.set_up_command import run_set_up
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.copies import Copy, PublishedPort


def connect_to(server):
    return shlex.join([sys.executable, "-I", "-S", "-c", f"import socket; socket.socket().connect({server.getsockname()})"])


@pytest.fixture
def original(monkeypatch):
    if reason := explain_missing_gate():
        pytest.skip(reason)
    monkeypatch.setattr(command_gate, "is_own_address", lambda *_: False)  # here the original's socket is in the harness's process
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server


@pytest.fixture
def copy(original):
    copy = Copy("1", "sb-1", "compose.json", original_ports=(PublishedPort(original.getsockname()[1], "db", 6379, "tcp"),))
    with command_gate.gate_commands(copy):
        yield copy


@pytest.mark.costly
def test_a_set_up_command_cannot_reach_the_original(copy, original):
    with pytest.raises(SetupError, match=f"port {original.getsockname()[1]}"):
        run_set_up(copy, connect_to(original), 30, threading.Event())
    assert not select.select([original], [], [], 0)[0]


def test_other_ports_stay_open_also_for_a_process_in_the_background(copy, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as other:
        other.settimeout(30)
        signal = tmp_path / "go"
        run_set_up(copy, f"mkfifo {signal}; (cat {signal}; {connect_to(other)}) >/dev/null 2>&1 &", 30, threading.Event())
        signal.write_text("")
        other.accept()[0].close()


@pytest.mark.parametrize(
    ("command", "protocol", "has_gate", "is_refused"),
    [
        ("make seed", "tcp", False, True),
        ("docker compose exec -T db true && redis-cli flushall", "tcp", False, True),
        ('docker compose exec -T db echo "$(psql -c vacuum)"', "tcp", False, True),
        ("docker compose exec -T db 'unclosed", "tcp", False, True),
        ("until docker compose exec -T db sh -c 'redis-cli ping'; do sleep 1; done", "tcp", False, False),
        ("", "tcp", False, False),
        ("make seed", "udp", False, False),
        ("make seed", "tcp", True, False),
    ],
)
@pytest.mark.promise(name="original-only-read")
def test_without_a_gate_a_command_that_could_reach_the_original_is_refused(monkeypatch, command, protocol, has_gate, is_refused):
    monkeypatch.setattr(command_gate, "_can_gate", lambda: has_gate)
    command_gate.refuse_ungated_commands([command], [])  # the original is stopped
    with pytest.raises(UsageError, match="6380") if is_refused else contextlib.nullcontext():
        command_gate.refuse_ungated_commands([command], [PublishedPort(6380, "db", 6379, protocol)])
