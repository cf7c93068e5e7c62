"""A replica that is still connecting gets its own retry interval, before a run and after a fault."""

from unittest.mock import AsyncMock, Mock

import pytest

from splitbrain.harness.core.decisions.target_loading import load_target_class, read_target_options
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.site import Node
from splitbrain.targets.mariadb.preflight import ServerState, _find_problem, _note_retries

REFUSED = "error connecting to master: Connection refused"


def make_server(io=None, sql="Yes"):
    source = {"Slave_IO_Running": io, "Slave_SQL_Running": sql, "Connect_Retry": 60, "Last_IO_Error": REFUSED} if io else {}
    return ServerState("10.11", False, 1, True, True, True, {}, source, True, 0.0)


@pytest.mark.parametrize(
    ("servers", "is_retrying"),
    [
        ([make_server(), make_server("Connecting")], True),
        ([make_server(), make_server("Yes")], False),
        ([make_server(), make_server("Connecting"), make_server("No")], False),
        ([make_server(), make_server("Connecting", sql="No")], False),
        ([make_server("Connecting")], False),
    ],
)
def test_only_a_replica_that_will_try_to_reach_a_running_primary_is_awaited(servers, is_retrying):
    survey = _note_retries(Survey(), servers)
    assert (survey.retry_s, survey.is_retrying, "-o ready_timeout" in survey.way_out) == (60, is_retrying, is_retrying)


def test_the_refusal_quotes_the_replicas_error():
    nodes = [Node("n1", 0), Node("n2", 1)]
    assert REFUSED in _find_problem(nodes, {"n1": make_server(), "n2": make_server("Connecting")}, nodes[:1], False)


async def find_recovery_limit_s(name, retry_s, **chosen):
    cls = load_target_class(name)
    target = cls(read_target_options(cls, chosen))
    target.inspect_system = AsyncMock(return_value=Survey(retry_s=retry_s))
    await target.survey(Mock(nodes=[]))
    return target.opt["ready_timeout"]


@pytest.mark.parametrize(("name", "usual_s"), [("mariadb", 60), ("mysql", 60), ("postgres", 5)])
async def test_the_wait_for_recovery_outlasts_a_long_interval_unless_the_user_has_limited_it(name, usual_s):
    assert await find_recovery_limit_s(name, usual_s) == await find_recovery_limit_s(name, 0) > usual_s
    assert 200 < await find_recovery_limit_s(name, 200) < await find_recovery_limit_s(name, 86400) < 600
    assert await find_recovery_limit_s(name, 200, ready_timeout=20) == 20
