"""Only a new plan on a Compose project leaves an option to the project's servers."""

import pytest

from splitbrain import Option
from splitbrain.harness.run.preparation.decision import decide
from splitbrain.harness.run.preparation.facts import Facts
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.plan import Plan, read_plan
from splitbrain.harness.store.provenance import store_plan
from splitbrain.harness.store.resolve import make_target
from splitbrain.targets.etcd import Etcd


@pytest.fixture(autouse=True)
def declare_option(monkeypatch):
    monkeypatch.setattr(Etcd, "options", {**Etcd.options, "copies": Option(3, "", follows_project=True)})


@pytest.mark.parametrize(
    ("fields", "is_stored", "value"),
    [
        ({"compose": "shop"}, False, ""),
        ({"compose_files": ["compose.yaml"]}, False, ""),
        ({"compose": "shop", "target_options": {"copies": "2"}}, False, 2),
        ({"compose": "shop"}, True, 3),
        ({"namespace": "shop"}, False, 3),
        ({}, False, 3),
    ],
)
def test_the_value_that_the_target_gets(fields, is_stored, value):
    plan = Plan("etcd", **fields)
    decided = decide(Request(plan, is_stored=is_stored), Facts(plan)).make_plan()
    assert make_target(decided).opt["copies"] == value


def test_a_replay_asks_the_servers_again(tmp_path):
    plan = Plan("etcd", compose="shop")
    store_plan(decide(Request(plan), Facts(plan)).make_plan(), tmp_path / "plan.toml")
    assert make_target(read_plan(tmp_path / "plan.toml")).opt["copies"] == ""
