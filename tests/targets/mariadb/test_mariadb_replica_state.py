"""A replica whose threads have stopped is told from one that still tries to connect."""

import pytest

from splitbrain.harness.run.watchers.absent_node import AbsentNode
from splitbrain.targets.mariadb.topology import explain_not_replicating


@pytest.mark.parametrize(
    ("io", "sql", "errors", "is_stuck"),
    [
        ("No", "No", {}, True),
        ("No", "Yes", {"Last_IO_Error": "Got fatal error 1236"}, True),
        ("Yes", "No", {"Last_SQL_Error": "Duplicate entry"}, True),
        ("Connecting", "Yes", {}, False),
    ],
)
def test_only_a_stopped_thread_makes_a_replica_stuck(io, sql, errors, is_stuck):
    reply = explain_not_replicating({"Slave_IO_Running": io, "Slave_SQL_Running": sql, **errors})
    node = AbsentNode(frozenset(), None)
    node.note(reply, [])
    assert (node.find_repeated_error() is not None) is is_stuck
    assert ("connecting" in reply) is not is_stuck and all(error in reply for error in errors.values())


def test_a_primary_and_a_running_replica_are_ready():
    assert explain_not_replicating({}) is explain_not_replicating({"Slave_IO_Running": "Yes", "Slave_SQL_Running": "Yes"}) is None
