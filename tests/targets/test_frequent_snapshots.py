"""Servers that a run starts take snapshots often, unless the user or an earlier release's plan says otherwise."""

import tomllib
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.store.plan import Plan, format_plan, plan_from_mapping
from splitbrain.harness.store.resolve import make_target

SETTINGS = {
    "etcd": "snapshot-count",
    "consul": "raft_snapshot_threshold",
    "zookeeper": "snapCount",
    "redis": "auto-aof-rewrite-min-size",
    "postgres": "checkpoint_timeout",
    "mongodb": "syncdelay",
    "rabbitmq": "wal_max_size_bytes",
}


def describe_service(plan):
    node = SimpleNamespace(name="n1", index=0)
    site = MagicMock(nodes=[node], listen=lambda _: "host", address=lambda _: "host")
    return str(make_target(plan).service(node, site))


@pytest.mark.parametrize(("target", "setting"), SETTINGS.items())
def test_a_threshold_is_lowered_unless_the_option_is_off(target, setting):
    assert setting in describe_service(Plan(target))
    assert setting not in describe_service(Plan(target, target_options={"frequent_snapshots": "false"}))


def test_a_stored_plan_keeps_the_thresholds_with_which_it_ran():
    stored = tomllib.loads(format_plan(Plan("etcd")))
    assert "snapshot-count" in describe_service(plan_from_mapping(stored, "today's"))
    del stored["frequent_snapshots"]
    earlier = plan_from_mapping(stored, "an earlier release's")
    assert "snapshot-count" not in describe_service(earlier)
    earlier.target_options["frequent_snapshots"] = "true"
    assert "snapshot-count" in describe_service(earlier)


def test_an_explicit_threshold_wins():
    assert "snapshot-count=7'" in describe_service(Plan("etcd", target_options={"snapshot_count": 7}))
