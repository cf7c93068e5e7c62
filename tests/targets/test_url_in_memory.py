"""Runs by URL in virtual time, on a target in memory that refuses every write, or has no connection to spare."""

import json
import socket

import pytest

from splitbrain.harness.store.events import read_events
from testkit.simulation.series import call

pytestmark = pytest.mark.slow

OWN_TARGET = """
import splitbrain as sb

open_clients, items = set(), []

class Client:
    def __init__(self, access):
        self.refuses = access.options["refuses"]

    async def open(self):
        open_clients.add(self)

    async def close(self):
        open_clients.discard(self)

    async def add(self, key, element, ext=None):
        if self.refuses:
            raise sb.Definite("transactions are switched off")
        items.append((key, element))

    async def elements(self, key, ext=None):
        return [element for each, element in items if each == key]

class Own(sb.Target):
    name, workloads, url_schemes, options = "own", ("set",), ("own",), {"refuses": sb.Option(False, "")}

    def client_class(self):
        return Client

    async def ready(self, access):
        return "too many connections" if open_clients else None
"""


@pytest.fixture
def own_target(tmp_path, monkeypatch):
    """The arguments that run a target in memory, which says nothing about its limits and is not ready while a client is connected."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "own.py").write_text(OWN_TARGET)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield "run", "./own.py", f"own://127.0.0.1:{listener.getsockname()[1]}", "--yes", "--rate", "200", "--nemesis", "none", "--no-html"


def test_run_in_which_no_write_succeeds_ends_early_with_one_reason(own_target, tmp_path):
    done = call(*own_target, "-o", "refuses=true", "--time-limit", 3600)
    output = " ".join((done.stdout + done.stderr).split())
    assert done.exit_code == 254 and output.count("succeeded, even before any fault: transactions are switched off") == 1, output
    assert "has no `survey`" in output and "--time-limit" not in output
    assert max(event["time"] for event in read_events(tmp_path / "store/latest/events.jsonl").for_users()) < 60e9


def test_clients_disconnect_while_the_run_waits_for_a_full_server(own_target, tmp_path):
    done = call(*own_target, "--time-limit", 1, "--healthy", 1)
    results = json.loads((tmp_path / "store/latest/results.json").read_text())
    assert done.exit_code in (0, 2) and results["checkers"]["not-recovered"]["valid"] is True, done
