"""Registers that are stored as lists show a write that is applied twice."""

import pytest

from splitbrain.harness.cli.commands.search_command import _store_search_plan
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.workloads.list_keys import get_value
from testkit.consensus.raft.node import Raft
from testkit.consensus.simulated.running import run
from testkit.consensus.simulated.targets import SimulatedRaft


@pytest.mark.parametrize(("elements", "value"), [(None, None), ([], None), ([4, 2], 2), ([4, 4], [4, 4]), ([4, 2, 4, 7], [4, 2, 4, 7])])
def test_a_read_returns_the_last_element_unless_one_is_repeated(elements, value):
    assert get_value([["r", "k2-list", elements]]) == value


@pytest.mark.parametrize(
    ("target", "fields", "expected"),
    [
        ("etcd", {}, True),
        ("zookeeper", {}, True),
        ("etcd", {"workload_options": {"appends": False}}, False),
        ("etcd", {"nemesis": ["kill"]}, False),
        ("etcd", {"nemesis": [], "schedule": "isolate-primary", "load_style": "extended"}, False),  # the replay of an earlier run
        ("etcd", {"target_options": {"reads": "serializable"}}, False),
        ("mongodb", {}, False),  # its transactions may read old data
        ("consul", {}, False),
        ("postgres", {"workload": "register"}, False),
    ],
)
def test_the_default_appends_only_where_transactions_are_strictly_serializable(target, fields, expected):
    assert set_up(Plan(target, **{"nemesis": ["default"], **fields})).options["appends"] is expected


def test_a_search_that_was_stored_without_appends_goes_on_without(tmp_path):
    plan = set_up(Plan("etcd", nemesis=["default"])).plan
    earlier = set_up(Plan("etcd", nemesis=["default"])).plan
    del earlier.workload_options["appends"]
    _store_search_plan(earlier, tmp_path)
    assert not _store_search_plan(plan, tmp_path).workload_options.get("appends")


class Stuttering(Raft):
    """Logs each plain write and each append twice in a row."""

    def append(self, command):
        if command is not None and command["op"] != "cas":
            super().append(command)
        return super().append(command)


@pytest.mark.costly
@pytest.mark.parametrize(("core", "appends", "is_valid"), [(Stuttering, "true", False), (Stuttering, "false", True), (Raft, "true", True)])
def test_only_a_list_shows_a_write_that_is_repeated_at_once(tmp_path, monkeypatch, core, appends, is_valid):
    monkeypatch.setattr(SimulatedRaft, "core", core)
    played = run(tmp_path, "raft", "none", *f"--nemesis none --healthy 1 --time-limit 2 -w cas=true -w appends={appends}".split())
    assert played.results.valid is is_valid, played.printed
    assert ("applied twice" in played.printed) is not is_valid, played.printed
