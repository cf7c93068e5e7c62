"""When `register` uses compare-and-set without being told to."""

from pathlib import Path

import pytest

from splitbrain.harness.cli.commands.search_command import _store_search_plan
from splitbrain.harness.run.planning import setup
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan, read_plan
from testkit.consensus.catalog import TARGETS

OWN_TARGET = str(TARGETS["raft"])


def uses_cas(target=OWN_TARGET, **fields):
    return set_up(Plan(target, workload="register", **fields)).options["cas"]


def test_the_cas_of_a_users_client_is_used():
    assert uses_cas()


@pytest.mark.parametrize(
    "fields",
    [{"workload_options": {"cas": False}}, {"workload_options": {"hop": True}}, {"consistency": "sequential"}, {"concurrency": "1"}],
)
def test_a_users_choice_is_kept(fields):
    assert not uses_cas(**fields)


@pytest.mark.parametrize(("concurrency", "nodes", "expected"), [("1n", 1, False), ("n", 1, False), ("1n", 3, True), ("2n", 1, True)])
def test_the_clients_are_counted(concurrency, nodes, expected, monkeypatch):
    monkeypatch.setattr(setup, "_check_cluster", lambda _: None)  # the target may need more nodes
    assert uses_cas(concurrency=concurrency, nodes=nodes) is expected


def test_a_sweep_and_its_stored_crash_keep_their_load(monkeypatch):
    monkeypatch.setattr(setup, "_resolve_crash_effects", lambda *_: frozenset())
    assert not uses_cas(crash={"fault": "kill"})
    assert not set_up(Plan(OWN_TARGET, workload="register"), sweep=object()).options["cas"]


def test_a_search_that_was_stored_without_cas_is_resumed(tmp_path):
    plan = set_up(Plan(OWN_TARGET)).plan
    plan.workload_options = {}
    _store_search_plan(plan, tmp_path)
    assert not read_plan(tmp_path / "plan.toml").workload_options
    _store_search_plan(set_up(Plan(OWN_TARGET)).plan, tmp_path)  # raises if it sees different settings


def test_another_workload_gets_no_such_option():
    assert set_up(Plan(OWN_TARGET, workload="set")).plan.workload_options == {}


@pytest.mark.parametrize(("target", "expected"), [("quorum_store", False), ("s3", True)])
def test_a_built_in_target_decides_itself(target, expected):
    assert uses_cas(target) is expected


@pytest.mark.parametrize(
    "member",
    [
        'workload_options = {"register": {}}',
        'promises = (sb.Promise("register", "sequential", "its manual"),)',
        'def client_class(self): return type("NoCas", (), {f: getattr(Client, f) for f in ("open", "close", "read", "write")})',
        'def client_class(self): return type("Flag", (Client,), {"cas": False})',
        'def client_class(self): return type("Library", (Client,), {"cas": lambda self, key, value, token, expire=0: True})',
    ],
)
def test_a_target_can_do_without(member, tmp_path, monkeypatch):
    assert not uses_cas(write_target(member, tmp_path, monkeypatch))


def test_a_renamed_cas_is_used(tmp_path, monkeypatch):
    members = '{"cas": None, "swap": Client.cas, "capability_methods": {sb.capabilities.CasRegister: {"cas": "swap"}}}'
    assert uses_cas(write_target(f'def client_class(self): return type("Renamed", (Client,), {members})', tmp_path, monkeypatch))


def write_target(member, tmp_path, monkeypatch):
    """Return the path of a user's target that has this member."""
    monkeypatch.syspath_prepend(Path(OWN_TARGET).parents[3])
    imports = "import splitbrain as sb\nfrom testkit.consensus import base_target\nfrom testkit.consensus.base_target import Client\n"
    body = f"class Mine(base_target.ConsensusTarget):\n    name = 'mine'\n    def recipe(self): return sb.Recipe()\n    {member}\n"
    (tmp_path / "mine.py").write_text(imports + body)
    return str(tmp_path / "mine.py")
