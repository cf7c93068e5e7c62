"""Which rows read beside their load, and which systems promise that those reads are current."""

import pytest

from splitbrain.harness.core.records.row_events import ROW_LOAD
from splitbrain.harness.run.planning.default_load import settle_load_style
from splitbrain.harness.run.planning.row_reads import imply_row_options, needs_side_readers, promises_current_reads
from splitbrain.harness.store.admission import Admission
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target, make_workload


def plan_row(target, options, **fields):
    return Plan(target, workload="set", load_style=ROW_LOAD, failure="primary-kill", target_options=options, **fields)


@pytest.mark.parametrize(
    ("target", "options", "data_nodes", "is_promised"),
    [
        ("redis", {}, 1, True),
        ("redis", {}, 3, False),
        ("redis", {"reads": "own"}, 3, False),
        ("postgres", {}, 1, True),
        ("postgres", {}, 3, False),
        ("postgres", {"reads": "any"}, 3, False),
        ("etcd", {}, 3, True),
        ("etcd", {"reads": "serializable"}, 3, False),
    ],
)
def test_current_reads_are_demanded_only_where_the_manual_promises_them(target, options, data_nodes, is_promised):
    plan = plan_row(target, options)
    assert promises_current_reads(plan, make_target(plan), data_nodes) is is_promised


@pytest.mark.parametrize("has_room", [True, False])
def test_readers_take_no_connections_that_are_left_to_the_application(has_room):
    plan = plan_row("postgres", {}, workload_options={"readers": False}, admission=Admission(has_room_for_readers=has_room))
    assert needs_side_readers(plan, make_target(plan), make_workload(plan, ["n1", "n2"], "run")) is has_room


@pytest.mark.parametrize(
    ("proxies", "data_nodes", "is_promised"),
    [([], 1, False), ([""], 1, False), (["pgpool"], 1, False), (["pgbouncer"], 1, True), (["haproxy"], 3, False)],
)
def test_a_proxy_promises_nothing_unless_it_has_one_server_and_no_cache(proxies, data_nodes, is_promised):
    plan = plan_row("postgres", {}, via="pool")
    assert promises_current_reads(plan, make_target(plan), data_nodes, proxies) is is_promised


@pytest.mark.parametrize(
    ("options", "fields", "implied"),
    [
        ({"reads": "serializable"}, {}, {"readers": False}),
        ({"reads": "serializable"}, {"consistency": "linearizable"}, {}),
        ({}, {}, {}),
    ],
)
def test_reads_that_an_option_has_weakened_are_only_measured(options, fields, implied):
    plan = plan_row("etcd", options, **fields)
    assert imply_row_options(plan, make_target(plan)) == implied


@pytest.mark.parametrize(
    ("fields", "style"),
    [
        ({"nemesis": ["default"], "failure": "primary-kill"}, ROW_LOAD),
        ({"schedule": "schedule.toml"}, ROW_LOAD),
        ({"nemesis": ["default"]}, "extended"),
        ({"nemesis": ["kill"]}, ""),
    ],
)
def test_the_plan_of_a_row_has_the_usual_load_under_other_faults(fields, style):
    assert settle_load_style(Plan("redis", load_style=ROW_LOAD, **fields)).load_style == style
