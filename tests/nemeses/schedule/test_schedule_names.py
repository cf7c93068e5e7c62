"""Tests that schedules accept the user's own node names in selectors, pairs and conditions, and translate them to n1, n2, ..."""

import pytest

from splitbrain.harness.core.decisions.aliases import list_node_aliases
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.site import Node
from tests.nemeses.schedule_drivers import make_driver

NODES = [
    Node("n1", 0, "redis", "shop_redis_1", ("redis-1", "shop-redis")),
    Node("n2", 1, "redis", "shop_redis_2", ("redis-2", "shop-redis")),
    Node("n3", 2, "primary", "shop_primary_1", ("primary-1",)),
]


def lines(*raw):
    names = [node.name for node in NODES]
    frame = {"nemesis": [], "schedule": "", "interval_s": 1.0, "seed": 1, "failover_s": 1.0, "time_limit_s": 60.0, "nodes": names}
    given = [{"at": 0, "fault": "pause", **each} for each in raw]
    return make_driver(lines=given, known=list_node_aliases(NODES), **frame).lines


@pytest.mark.parametrize(
    ("target", "means"),
    [
        ("shop_redis_2", "n2"),
        ("shop-redis-2", "n2"),
        ("redis", "n1 and n2"),
        ("one of Redis", "one of n1 and n2"),
        ("others of redis.1, n3", "others of n1 and n3"),
        (["shop_primary_1", "redis.1"], ["n3", "n1"]),
        ("primary", "primary"),  # still the keyword, not the service of that name
        ("role:primary", "role:primary"),
        ("role:Redis", "role:redis"),
        ("primary.1", "n3"),
    ],
)
def test_selectors_accept_the_users_node_names(target, means):
    assert lines({"target": target})[0].target == means


def test_line_name_takes_precedence_over_service_name():
    first, second = lines({"name": "redis", "target": "n3"}, {"target": "others of redis"})
    assert (first.target, second.target) == ("n3", "others of redis")


def test_pairs_alternatives_and_conditions_accept_the_users_node_names():
    cut = {"fault": "partition", "shape": "custom"}
    (line,) = lines({**cut, "pairs": [["shop_primary_1", "redis"]]})
    assert line.params["pairs"] == [["n3", "n1"], ["n3", "n2"]]
    (line,) = lines({**cut, "pairs": [["redis", "redis"]]})
    assert line.params["pairs"] == [["n1", "n2"], ["n2", "n1"]]
    assert lines({"target": "redis.1|primary.1"})[0].target.of == ("n1", "n3")
    (line,) = lines({"target": "n1", "until": "node ready shop_redis_2"})
    assert line.until[0].means == ("ready", "n2")


def test_unknown_name_is_refused_with_the_available_names():
    with pytest.raises(UsageError, match="'redis9' does not select any node") as refused:
        lines({"target": "redis9"})
    assert "n1 (shop_redis_1), n2 (shop_redis_2), n3 (shop_primary_1)" in refused.value.way_out
