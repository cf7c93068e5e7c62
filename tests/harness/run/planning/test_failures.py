"""The ordinary failures suit each layout."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from splitbrain.harness.core.decisions.node_roles import Topology
from splitbrain.harness.core.failures import FAILURES
from splitbrain.harness.core.records.fronts import ProxyContainer
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.admission import Admission
from splitbrain.harness.store.plan import Plan
from splitbrain.nemeses.stop import Stop


def set_up_failure(failure, target, roles, fails_over=True, replicas=0, **fields):
    admission = Admission(roles=tuple(roles), fails_over=fails_over, replicas=replicas, topology=Topology(len(roles), len(roles), False))
    plan = Plan(target, "docker", compose_files=["c.yaml"], nemesis=["default"], round_limit=300, failure=failure, **fields)
    plan.admission = admission
    return set_up(plan)


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    ("target", "roles", "fails_over", "has_replica", "awaits_primary", "has_takeover"),
    [
        ("redis", ["primary"], True, False, False, False),
        ("redis", ["primary", "replica"], True, True, True, True),
        ("redis", ["primary", "replica"], False, True, False, False),
        ("redis", ["primary", "replica"] * 3, True, True, True, True),
        ("redis", ["primary"] * 3, True, False, False, False),
        ("mariadb", ["member"] * 3, True, False, False, True),
        ("nats", ["server"] * 3, True, True, True, True),
        ("quorum_store", [""] * 3, True, False, False, True),
    ],
)
def test_each_layout(target, roles, fails_over, has_replica, awaits_primary, has_takeover):
    for failure in ("replica-restart", "primary-stop", "primary-kill", "primary-isolation", "power-cut"):
        setup = set_up_failure(failure, target, roles, fails_over)
        (line,) = setup.schedule([f"n{number + 1}" for number in range(len(roles))]).lines
        assert bool(setup.design_failure().inapplicable) == (failure == "replica-restart" and not has_replica)
        assert bool(line.until) == (failure.startswith("primary") and awaits_primary)
        assert bool(setup.describe_layout().explain_no_takeover()) != has_takeover


@pytest.mark.parametrize(("via", "fault"), [("", "clients"), ("proxy", "partition")])
def test_one_server_is_isolated_from_whoever_uses_it(via, fault):
    assert set_up_failure("primary-isolation", "redis", ["primary"], via=via).design_failure().faults == [fault]


@pytest.mark.parametrize("via", ["", "proxy"])
@pytest.mark.parametrize("target", ["nats", "rabbitmq"])  # the second names its primary only once it has surveyed the project
def test_the_only_replica_is_isolated_from_its_peers_and_its_users(target, via):
    setup = set_up_failure("primary-isolation", target, ["server"] * 3, fails_over=False, replicas=1, via=via)
    (line,) = setup.design_failure().lines
    assert (line["fault"], line["target"], line["clients_with"]) == ("partition", "primary", "others")
    assert setup.describe_layout().name_primary() == "the primary"


@pytest.mark.parametrize(("force", "is_running", "result"), [(True, False, "injected"), (True, True, "failed"), (False, False, "failed")])
def test_a_forced_stop_is_that_of_docker(force, is_running, result):
    plane = AsyncMock()
    plane.stop.return_value = {"in_place": False, "why": "killed", "nodes": {"n1": {"was_up": True, "in_place": False, "graceful": False}}}
    cluster = SimpleNamespace(get_stop_grace_s=lambda node: 45.0, status=AsyncMock(return_value=SimpleNamespace(running=is_running)))
    outcome = asyncio.run(Stop().inject(plane, "t", ["n1"], {"limit": 10.0, "force": force}, SimpleNamespace(cluster=cluster)))
    assert (outcome.result, outcome.evidence["nodes"]["n1"]["graceful"]) == (result, False)
    plane.stop.assert_awaited_once_with("t", ["n1"], 45.0 if force else 10.0)


def test_storage_nodes_behind_one_gateway_count():
    setup = set_up_failure("primary-isolation", "s3", ["gateway"])
    setup.plan.admission = Admission(roles=("gateway",), topology=Topology(4, 1, False))
    assert (setup.describe_layout().data_nodes, setup.design_failure().faults) == (4, ["partition"])


def test_a_slow_system_gets_the_time_to_fail_over():
    setup = set_up_failure("primary-kill", "redis", ["primary", "replica"], target_options={"T": 60})
    assert setup.design_failure().lines[0]["for"] > 2 * 60


@pytest.mark.parametrize("failure", FAILURES, ids=lambda failure: failure.name)
@pytest.mark.parametrize("roles", [["primary"], ["primary", "replica"], ["primary", "replica"] * 3, ["primary"] * 3])
def test_every_declaration_gives_a_schedule_and_words(failure, roles):
    setup = set_up_failure(failure.name, "redis", roles)
    lines = setup.schedule([f"n{number + 1}" for number in range(len(roles))]).lines
    assert [line.fault for line in lines] == [line["fault"] for line in setup.design_failure().lines]
    assert "{" not in setup.design_failure().says


def test_no_two_failures_share_a_name_or_their_words():
    layout = set_up_failure("power-cut", "redis", ["primary", "replica"]).describe_layout()
    assert len({failure.name for failure in FAILURES}) == len({failure.describe(layout) for failure in FAILURES}) == len(FAILURES)


@pytest.mark.parametrize(("fails_over", "steps"), [(True, ["stop", "proxies", "others"]), (False, ["stop", "others", "stop", "proxies"])])
def test_the_proxies_restart_during_an_absence_in_which_the_store_can_serve(fails_over, steps):
    setup = set_up_failure("restart-while-away", "redis", ["primary", "replica"], fails_over, max_outage="10s")
    setup.plan.admission = replace(setup.plan.admission, proxies=(ProxyContainer("n3", "proxy", (6379,)),))
    assert [line.params.get("meanwhile", line.fault) for line in setup.schedule(["n1", "n2", "n3"]).lines] == steps
