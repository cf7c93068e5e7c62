"""Messages show the user's names for nodes, but n1 stays in paths, keys, addresses and quoted output."""

import pytest

from splitbrain.harness.naming import named, names_of, renamed

NAMES = {"n1": "shop_redis_1", "n2": "shop_redis_2"}


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("n1: it is down", "shop_redis_1: it is down"),
        ("partition n1→n2, n2→n1 from 3 s", "partition shop_redis_1→shop_redis_2, shop_redis_2→shop_redis_1 from 3 s"),
        ("n1's clock; n2.", "shop_redis_1's clock; shop_redis_2."),
        ("n1 (shop_redis_1) is full", "shop_redis_1 is full"),
        ("node=n2, code=1", "node=shop_redis_2, code=1"),
        ("logs are in store/run/logs/n1", "logs are in store/run/logs/n1"),
        ("key k-n1, n10, n1-2, n1.example.com, n1:6379, xn1", "key k-n1, n10, n1-2, n1.example.com, n1:6379, xn1"),
        ("n2 ended with code 1; it said last: lost n1", "shop_redis_2 ended with code 1; it said last: lost n1"),
    ],
)
def test_nodes_are_called_as_their_owner_calls_them(text, shown):
    assert named(text, NAMES) == shown and named(text, {}) == text


def test_data_by_name():
    data = {"n1": {"why": "n2 is away", "values": [7, "n1"]}}
    assert renamed(data, NAMES) == {"shop_redis_1": {"why": "shop_redis_2 is away", "values": [7, "shop_redis_1"]}}
    assert renamed(data, NAMES, texts=False) == {"shop_redis_1": {"why": "n2 is away", "values": [7, "n1"]}}


def test_names_come_from_the_runs_events():
    assert names_of([{"event": "start"}, {"event": "nodes", "labels": NAMES}]) == NAMES
    assert names_of([{"event": "nodes", "nodes": ["n1"]}]) == {}
