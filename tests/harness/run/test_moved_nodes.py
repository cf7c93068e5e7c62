"""Who counts as lost after a node has got a new address, and when the row applies. No Engine is used."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.check.remedies.addresses import select_address_fixes
from splitbrain.harness.core.events.codec import encode_event
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.projects import HostsAssumed
from splitbrain.harness.core.failures import find_failure
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.protocols.addresses import Move
from splitbrain.harness.core.protocols.containers import Container, Instance
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.records.hosts import HostLayout, Placement, Task
from splitbrain.harness.run.preparation.addressing import survey_addressing
from splitbrain.harness.run.preparation.survey import NodeRow
from splitbrain.harness.run.recovery import moved_nodes
from splitbrain.harness.run.recovery.moved_nodes import PROXY_LIMIT_S, MovedNodes, list_callers

PROGRAMS = {"n1": "redis-server", "n2": "redis-sentinel", "n3": "haproxy", "n4": "shop"}


class Mover:
    """n1 has moved. Each look at it takes a second, and each caller calls once a second until its time."""

    def __init__(self, calls_until_s):
        self.age_s, self._calls_until_s = 0.0, calls_until_s

    async def list_moves(self):
        self.age_s += 1
        silences_s = {node: max(0.0, self.age_s - until_s) for node, until_s in self._calls_until_s.items()}
        calls = {node: [silence_s + 1, silence_s] for node, silence_s in silences_s.items()}
        return [Move("n1", ["10.0.0.2"], ["10.0.0.9"], calls, self.age_s)]


@pytest.fixture
def follow(monkeypatch):
    """Return a function that waits for a project with these callers, and returns its events and the time of the wait."""
    monkeypatch.setattr(moved_nodes, "asyncio", SimpleNamespace(sleep=AsyncMock()))

    async def wait(programs=PROGRAMS, **calls_until_s):
        events, mover = [], Mover(calls_until_s)
        containers = {node: Container(name=node, processes=((program,),)) for node, program in programs.items()}
        nodes = [Node("n1", 0), Node("n2", 1, instance=Instance("Redis", "sentinel")), Node("n3", 2), Node("n4", 3)]
        apart = {"n3": "a proxy", "n4": "unknown"}
        cluster = SimpleNamespace(
            mover=mover, nodes=nodes, apart=apart, entry_point=None, read_containers=AsyncMock(return_value=containers)
        )
        sink = SimpleNamespace(emit=lambda event: events.append(encode_event(event)))
        await MovedNodes(cluster, False, sink, print, asyncio.Event()).await_proxies(30.0)
        return events, mover.age_s

    return wait


async def test_a_proxy_that_keeps_the_old_address_has_not_recovered(follow):
    events, _ = await follow(n3=1000)
    (lost,) = [event for event in events if event["event"] == "not-recovered"]
    assert (lost["node"], lost["waited_s"]) == ("n3", PROXY_LIMIT_S)
    (fix,) = select_address_fixes(Events.of(events), ["not-recovered"])
    assert fix.says == "n1 moved from 10.0.0.2 to 10.0.0.9, but n3 still connects to the old address"
    assert all(setting in fix.action for setting in ("`resolvers`", "valid=10s", "in a variable", "mysql-monitor_local_dns_cache_ttl"))


async def test_a_stack_is_not_advised_to_fix_addresses(follow):
    events, _ = await follow(n3=1000)
    stack = encode_event(HostsAssumed(HostLayout(tasks=(Task("db", Placement("db"), "local"),))))
    (fix,) = select_address_fixes(Events.of([*events, stack]), ["not-recovered"])
    assert "n3 still connects" in fix.says and "ipv4_address" not in fix.action


@pytest.mark.parametrize("cache_s", [10, 60, 72, PROXY_LIMIT_S - 1])  # 72 s is the longest of MySQL Router
async def test_a_proxy_may_keep_it_for_a_while(follow, cache_s):
    events, waited_s = await follow(n3=cache_s)
    assert [(event["event"], event["callers"]) for event in events] == [("moved", [])]
    assert cache_s < waited_s < cache_s + 10
    assert select_address_fixes(Events.of(events), ["not-recovered"]) == [], "nobody was seen to use the old address"


async def test_other_callers_fail_nothing_but_explain_a_failure(follow):
    events, waited_s = await follow(n2=1000, n4=1000)
    assert [event["event"] for event in events] == ["moved", "untested"]
    assert waited_s < 10
    assert select_address_fixes(Events.of(events), ["lost-write"]) == []
    of_sentinel, of_service = select_address_fixes(Events.of(events), ["two-primaries"])
    assert "n2 still connects" in of_sentinel.says and "resolve-hostnames" in of_sentinel.action
    assert "n4 still connects" in of_service.says


async def test_a_member_whose_container_runs_a_proxy_is_judged_as_a_member(follow):
    events, _ = await follow(PROGRAMS | {"n2": "haproxy"}, n2=1000)
    (moved,) = events
    assert [caller["kind"] for caller in moved["callers"]] == ["member"]


def test_a_caller_with_long_pauses_is_still_calling():
    calls = {"slow": [28.0, 18.0, 8.0], "finished": [10.0, 9.0, 8.0]}
    assert list_callers(Move("n1", [], [], calls, 30.0)) == ["slow"]


def design(servers, others=(), has_front=False):
    """Return the row of a system whose first server is its primary."""
    rows = [NodeRow(server.name, server.name, "replica" if index else "primary") for index, server in enumerate(servers)]
    system = SimpleNamespace(nodes=rows, list_data_nodes=lambda: rows)
    addressing = survey_addressing(system, {container.name: container for container in (*servers, *others)})
    return find_failure("new-address").design(Layout(len(rows), 1, False, 1.0, has_front, addressing=addressing), 50)


def make_container(name, **facts):
    return Container(name=name, **{"networks": {"default": "10.0.0.2"}, **facts})


def test_the_row_needs_a_primary_that_can_move():
    replica = make_container("b")
    assert design([make_container("a"), replica]).inapplicable == ""
    assert design([make_container("a", has_fixed_address=True), replica]).inapplicable == "its address is fixed"
    assert design([make_container("a", networks={}), replica]).inapplicable == "it has no address of its own"


def test_a_single_server_needs_a_proxy_or_a_load_through_another_container():
    server, haproxy = make_container("db"), (("haproxy",),)
    assert "--via" in design([server], [make_container("app", calls=("db",)), make_container("other", processes=haproxy)]).inapplicable
    assert design([server], has_front=True).inapplicable == ""
    assert design([server], [make_container("proxy", processes=haproxy, calls=("db",))]).inapplicable == ""
    assert design([server], [make_container("proxy", processes=haproxy, env={"DB_HOST": "db"})]).inapplicable == ""
