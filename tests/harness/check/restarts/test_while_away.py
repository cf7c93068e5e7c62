"""What the restarts while a node is away mean for the verdict. The proxy n9 is restarted while n2 is stopped."""

import pytest

from splitbrain.harness.check.checking import read_and_check
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.check.restarts.while_away import WHILE_AWAY
from testkit.checkers.histories_availability import REFUSE, SimulatedRun

pytestmark = pytest.mark.costly
STOP_S, RESTART_S, BACK_S, END_S = 3, 8, 33, 42
NO_NAME = "[ALERT] 'server primary/db2' : could not resolve address 'db2'."


def check(folder, down_from_s=BACK_S, log="", policy="always", are_proxies=True, **comeback):
    """Return the results of a run in which no request succeeds from a time until the node is back."""
    run = SimulatedRun(END_S).inject("stop", STOP_S, BACK_S, nodes=["n2"]).inject("host_restart", RESTART_S, BACK_S - 1, nodes=["n9"])
    restart = next(op for op in run.ops if op.f == "host_restart")
    containers = {"db": {"service": "db", "policy": {"name": policy}}, "proxy": {"service": "proxy", "node": "n9", "uses_store": True}}
    comebacks = [{"container": "proxy", "node": "n9", "meanwhile": "up", "afterwards": "up", **comeback}]
    run.emit(0, "start", wall_ns=0).emit(0, "via", nodes=["n9"]).emit(0, "restart-policies", containers=containers)
    run.emit(BACK_S, "restarted-meanwhile", of=restart, away=["n2"], are_proxies=are_proxies, comebacks=comebacks)
    stored = run.add_load(lambda at, *_: REFUSE if down_from_s <= at < BACK_S else None, rate=5).store(folder / "run")
    (stored / "logs/n9").mkdir(parents=True)
    (stored / "logs/n9/service.log").write_text(f"00:00:09.000 {log}\n")
    results = read_and_check(stored, CheckRequest())[1]
    assert results.incomplete == []
    return results


@pytest.mark.parametrize(
    ("seen", "valid"),
    [
        ({}, True),
        ({"down_from_s": RESTART_S, "meanwhile": "looping"}, False),
        ({"down_from_s": RESTART_S}, False),  # it listens, but passes nothing on
        ({"down_from_s": STOP_S, "meanwhile": "looping"}, True),  # the store did not serve either
        ({"down_from_s": RESTART_S, "meanwhile": "looping", "are_proxies": False}, True),
        ({"afterwards": "looping", "are_proxies": False}, False),
        ({"meanwhile": "down", "afterwards": "finished", "are_proxies": False}, True),
        ({"afterwards": "silent", "are_proxies": False}, "unknown"),
        ({"afterwards": "down", "are_proxies": False}, False),
        ({"afterwards": "down", "are_proxies": False, "policy": "no"}, True),
    ],
)
def test_a_proxy_must_serve_if_the_store_does_and_all_must_be_back(tmp_path, seen, valid):
    assert check(tmp_path, **seen).checkers[WHILE_AWAY]["valid"] == valid


@pytest.mark.parametrize(("log", "mechanisms"), [(NO_NAME, ["missing-name"]), ("cannot bind socket", [])])
def test_only_a_failed_lookup_is_blamed_on_the_name(tmp_path, log, mechanisms):
    assert [fix.mechanism for fix in check(tmp_path, RESTART_S, log, meanwhile="looping").fixes] == mechanisms


def test_the_fix_for_nginx_also_lets_it_follow_a_new_address(tmp_path):
    (fix,) = check(tmp_path, RESTART_S, NO_NAME, meanwhile="looping").fixes
    assert "valid=10s" in fix.action and "in a variable" in fix.action
