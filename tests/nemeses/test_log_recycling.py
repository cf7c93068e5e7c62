"""Where a primary may be made to recycle its log, and what is said elsewhere."""

import pytest

from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.protocols.log_recycling import LOG_RECYCLING
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.harness.core.settings.options import read_options
from splitbrain.harness.run.planning.operator_faults import fit_mechanisms
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.postgres.wal_recycling import SYNCHRONOUS_COUNT, Limit, Retention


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


@pytest.mark.parametrize(
    ("kept", "slot_limit", "slots", "is_left_alone"),
    [(0, None, (), False), (1, None, (), True), (3, None, (), True), (4, None, (), False), (0, 3, ("a",), True), (0, 3, (), False)],
)
def test_a_retention_of_a_few_segments_is_not_tested(kept, slot_limit, slots, is_left_alone):
    limit = None if slot_limit is None else Limit("max_slot_wal_keep_size", f"{16 * slot_limit}MB", slot_limit)
    retention = Retention(Limit("wal_keep_size", f"{16 * kept}MB", kept), limit, slots, is_patroni=False)
    assert retention.is_too_small_to_test() is is_left_alone
