"""After a power cut or an exit, the results name what Docker would not have started."""

from types import SimpleNamespace

import msgspec
import pytest

from splitbrain.harness.check.restarts.left_down import add_left_down
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.records.restarts import Host, HostedContainer, RestartPolicy, read_restart_policy
from splitbrain.harness.store.results import Results

POWER_CUT = SimpleNamespace(kind="power", in_place=True, value={"nodes": ["n1"]}, impact=Impact(disk="unsynced"))


def describe(policy, faults=(), events=(), is_new_engine=True):
    containers = {"shop_db_1": HostedContainer("db", policy, "n1", is_tested=True), "shop_admin_1": HostedContainer("admin", node="n2")}
    recorded = {"event": "restart-policies", **msgspec.to_builtins(Host(containers, is_new_engine))}
    results = Results(1, "", True)
    add_left_down(results, SimpleNamespace(log=Events([recorded, *events]), servers=["n1"]), SimpleNamespace(faults=faults))
    return results.left_down, results.stays_down, len(results.cures)


@pytest.mark.parametrize(("is_new_engine", "expected"), [(True, ([], False, 0)), (False, (["db"], True, 1))])
def test_on_failure_acts_after_a_power_cut_only_on_a_new_engine(is_new_engine, expected):
    assert describe(RestartPolicy("on-failure"), [POWER_CUT], is_new_engine=is_new_engine) == expected


@pytest.mark.parametrize(
    ("policy", "restarts", "left_down"),
    [
        (RestartPolicy(), False, ["db"]),
        (RestartPolicy("on-failure", 3), False, ["db"]),
        (RestartPolicy("on-failure", 3), True, []),
        (RestartPolicy("always"), False, []),  # the run was quicker than the policy
    ],
)
def test_a_server_that_exits_on_a_full_disk(policy, restarts, left_down):
    exit_event = {"event": "unexpected-exit", "node": "n1", "code": 1, "restarts": restarts}
    assert describe(policy, events=[exit_event])[0] == left_down


def test_the_policy_is_read_from_the_container():
    inspection = {"HostConfig": {"RestartPolicy": {"Name": "on-failure", "MaximumRetryCount": 3}}, "RestartCount": 3}
    assert not read_restart_policy(inspection).restarts_after(1)
    assert read_restart_policy(inspection | {"RestartCount": 2}).restarts_after(1)
    assert not read_restart_policy({"HostConfig": {"RestartPolicy": {"Name": ""}}}).is_set
