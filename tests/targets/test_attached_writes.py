"""What the targets say about a run's writes, and two helpers of their preflight checks."""

import re
import socket

import pytest

from splitbrain.harness.core.util.procfs import parse_sockets
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.targets.local_connections import count_local_connections
from testkit.harness.decisions import decide_on
from tests.targets.shipped import DATABASES
from tests.targets.tls_servers import make_target


@pytest.mark.parametrize("name", DATABASES)
def test_writes_and_statements_name_the_run_and_end_with_its_removal(name):
    target = make_target(name)
    statements = target.list_statements("abc123-")
    assert "abc123" in target.list_writes("abc123-")[0] and "abc123" in " ".join(statements)
    assert re.search("delete|drop|unlink", statements[-1].lower())


def test_only_connections_to_that_address_are_counted():
    with socket.create_server(("127.0.0.1", 0)) as server:
        host, port = server.getsockname()
        with socket.create_connection((host, port)), socket.create_connection((host, port)):
            assert (count_local_connections(host, port), count_local_connections("127.0.0.2", port)) == (2, 0)
    assert next(parse_sockets("0: 00000000:0001 0000000000000000FFFF00000100007F:0016 01")).peer == ("127.0.0.1", 22)


@pytest.mark.parametrize(
    ("figures", "valid"), [({"warning": "dropped some"}, False), ({"warning": "dropped some", "explains_loss": True}, "unknown")]
)
def test_data_that_the_system_dropped_by_its_settings_is_no_violation(figures, valid):
    verdicts = {"set": Verdict(False, counts={"lost": 3}), "stats": Verdict(True)}
    found = decide_on(verdicts, [{"event": "figures", "node": "n1", "figures": figures}])
    assert (found.valid, found.checkers["stats"]["valid"]) == (valid, True) and ("n1 dropped some" in found.reason) == bool(valid)
