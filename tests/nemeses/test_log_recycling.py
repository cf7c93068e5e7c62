"""Where a primary may be made to recycle its log, and what is said elsewhere."""

import pytest

from splitbrain.harness.core.options import read_options
from splitbrain.harness.core.protocols.log_recycling import LOG_RECYCLING
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.harness.core.target_loading import load_target_class
from splitbrain.harness.run.planning.operator_faults import fit_mechanisms
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.postgres.wal_recycling import SYNCHRONOUS_COUNT


def find_mechanism(name, **fields):
    target_class = load_target_class(name)
    target = target_class(read_options(get_declared_options(target_class), {}, "target"))
    return fit_mechanisms({}, Plan(name, **fields), target)[LOG_RECYCLING]


@pytest.mark.parametrize("name", ["postgres", "redis"])
def test_only_nodes_that_the_run_has_started_lose_their_log(name):
    assert find_mechanism(name).works
    assert find_mechanism(name, compose_files=["compose.yaml"]).works
    borrowed = find_mechanism(name, compose="shop")
    assert not borrowed.works and "needs a copy" in borrowed.why


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("mariadb", "binlog_expire_logs_seconds"),
        ("mysql", "binlog_expire_logs_seconds"),
        ("etcd", "snapshot"),
        ("mongodb", "oplogSizeMB"),
        ("zookeeper", "its target cannot"),
    ],
)
def test_other_systems_say_why_not(name, reason):
    mechanism = find_mechanism(name)
    assert not mechanism.works and reason in mechanism.why


@pytest.mark.parametrize(
    ("names", "count"), [("ANY 2 (a, b, c)", "2"), ("first 1(a)", "1"), ("3 (a, b, c)", "3"), ("a, b", None), ("*", None)]
)
def test_the_number_of_synchronous_standbys(names, count):
    match = SYNCHRONOUS_COUNT.match(names)
    assert (match and match[1]) == count
