"""Messages show the user's names for nodes, but n1 stays in paths, keys, addresses and quoted output."""

import pytest

from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.node_names import read_node_labels
from splitbrain.harness.core.util.node_labels import label_nodes, label_nodes_in_data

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
        ("n2 exited with code 1; last output: lost n1", "shop_redis_2 exited with code 1; last output: lost n1"),
        ("n2 exited; last output: n1 logged: n2", "shop_redis_2 exited; last output: n1 logged: n2"),
        ("n2 at 1.0 s logged: n1's last output: n2", "shop_redis_2 at 1.0 s logged: n1's last output: n2"),
        ("n2 ended with code 1; it said last: lost n1", "shop_redis_2 ended with code 1; it said last: lost n1"),
    ],
)
def test_node_names_are_replaced_by_labels(text, shown):
    assert label_nodes(text, NAMES) == shown and label_nodes(text, {}) == text


def test_labels_are_applied_to_nested_data():
    data = {"n1": {"why": "n2 is away", "values": [7, "n1"]}}
    assert label_nodes_in_data(data, NAMES) == {"shop_redis_1": {"why": "shop_redis_2 is away", "values": [7, "shop_redis_1"]}}
    assert label_nodes_in_data(data, NAMES, texts=False) == {"shop_redis_1": {"why": "n2 is away", "values": [7, "n1"]}}


def test_names_come_from_the_runs_events():
    assert read_node_labels(Events([{"event": "start"}, {"event": "nodes", "nodes": [], "labels": NAMES}])) == NAMES
    assert read_node_labels(Events([{"event": "nodes", "nodes": ["n1"]}])) == {}
