"""`heal` ends live runs only with consent, and its last line and exit code claim no more than was checked. Every place is a mock."""

from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.apps.recording.state import healing
from splitbrain.harness.cli.commands import heal_command as command
from splitbrain.harness.cli.commands.heal_scope import Scope
from splitbrain.harness.clusters.backends.damaged_files import DAMAGE_REMAINS
from splitbrain.harness.clusters.kubernetes import maintenance
from splitbrain.harness.clusters.ssh import leftovers as on_hosts
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.cluster import Attach, ClusterDefaults, Ssh

HOSTS = Ssh(hosts=("a",))
PODS = Attach(namespace="shop")
ENDING = "--all: ending the runs in progress that are listed above"
KEPT = "docker: kept run a1, which is in progress; --all ends it too"


class Place:
    """A kind of cluster, the hosts or a namespace. Each pass says `lines`, and has the next of the `results` or else finds nothing."""

    def __init__(self, name, steps):
        self.name, self.steps = name, steps
        self.results, self.lines, self.live = [], [], []

    def heal_named_run(self, run_id, everyone, say):
        assert isinstance(everyone, bool)
        self.steps.append(" ".join([self.name, *run_id.split(), "all" if everyone else "dead"]))
        for line in self.lines:
            say(line)
        result = self.results.pop(0) if self.results else (0, 0)
        if isinstance(result, Exception):
            raise result
        return result

    def heal_named_runs(self, run_ids, everyone, say):
        return ClusterDefaults.heal_named_runs.__func__(self, run_ids, everyone, say)

    def heal_leftovers(self, everyone, say):
        return self.heal_named_run("", everyone, say)

    def list_live_runs(self):
        return self.live


@pytest.fixture
def world(monkeypatch, capsys):
    """Places without leftovers, and no terminal. `heal` returns the exit code and the printed lines, and `steps` lists what was healed."""
    world = SimpleNamespace(steps=[], copies=[], manifests={}, records=[], has_terminal=False, data_result=None, ask=MagicMock())
    for name in ("docker", "local", "ssh", "shop"):
        setattr(world, name, Place(name, world.steps))

    def heal_data(is_confirmed, say, run_ids):
        world.steps.append(("data", is_confirmed, run_ids))
        say("put\x1bback")
        return world.data_result or (len(run_ids), 0)

    def check_drivers(kinds):
        if "mongodb" in list(kinds):
            raise UsageError("pymongo is missing", way_out="install it")

    def heal(ssh=Ssh(), everyone=False, **options):  # noqa: B008
        return command.heal_command(everyone, ssh, **options), capsys.readouterr().out.splitlines()

    world.heal = heal
    monkeypatch.setattr(command, "list_registered", {"clusters": ["docker", "local"]}.get)
    monkeypatch.setattr(command, "load_cluster_class", lambda name: getattr(world, name))
    monkeypatch.setattr(command, "can_ask", lambda: world.has_terminal)
    monkeypatch.setattr(command, "is_agreed", world.ask)
    monkeypatch.setattr(command, "list_journals", lambda: list(map(Path, world.copies)))
    monkeypatch.setattr(command, "read_manifests", lambda: world.manifests)
    monkeypatch.setattr(command, "list_command_records", list)
    monkeypatch.setattr(command, "list_records", lambda: world.records)
    monkeypatch.setattr(command, "check_drivers", check_drivers)
    monkeypatch.setattr(command, "describe_dead_run", lambda record, where: f"run {record.run_id} may have left data {where}")
    monkeypatch.setattr(healing, "heal_data", heal_data)
    monkeypatch.setattr(on_hosts, "heal_hosts", lambda ssh, *rest: {HOSTS: world.ssh}[ssh].heal_leftovers(*rest))
    monkeypatch.setattr(maintenance, "heal_namespace", lambda pods, *rest: {PODS: world.shop}[pods].heal_leftovers(*rest))
    return world


def name_runs(*run_ids, **fields):
    return Scope("the named runs", set(run_ids), **fields)


def make_record(run_id, is_alive):
    return SimpleNamespace(run_id=run_id, is_alive=is_alive, places=["db1", "db2"])


def make_manifest(kind):
    return SimpleNamespace(parts=[SimpleNamespace(kind=kind)])


@pytest.mark.parametrize("everyone", [False, True])
def test_a_clean_machine_gets_one_pass_and_no_question(world, everyone):
    world.has_terminal = True
    assert world.heal(everyone=everyone) == (0, ["nothing is left"])
    assert world.steps == ["docker dead", "local dead"] and not world.ask.called


@pytest.mark.parametrize(
    ("docker", "local", "code", "summary"),
    [
        ((1, 0), (0, 0), 0, "1 leftover removed; nothing is left"),
        ((2, 0), (3, 0), 0, "5 leftovers removed; nothing is left"),
        ((0, 1), (0, 0), 1, "0 leftovers removed; 1 could not be removed (see above)"),
        ((1, 2), (1, 3), 1, "2 leftovers removed; 5 could not be removed (see above)"),
    ],
)
def test_the_summary_adds_up_all_places(world, docker, local, code, summary):
    world.docker.results, world.local.results = [docker], [local]
    assert world.heal() == (code, [summary])


def test_a_live_run_is_kept_and_limits_the_summary(world):
    world.docker.live = ["run a1"]
    assert world.heal() == (0, [KEPT, "nothing is left of dead runs"])
    assert world.steps == ["docker dead", "local dead"]


@pytest.mark.parametrize(
    ("has_terminal", "confirmed", "reply", "is_ended"),
    [(False, False, None, True), (True, True, None, True), (True, False, True, True), (True, False, False, False)],
)
def test_all_asks_at_a_terminal_and_returns_only_to_the_places_with_live_runs(world, has_terminal, confirmed, reply, is_ended):
    world.docker.live, world.has_terminal, world.ask.return_value = ["run a1"], has_terminal, reply
    ending = [ENDING, "nothing is left"] if is_ended else ["nothing is left of dead runs"]
    assert world.heal(everyone=True, confirmed=confirmed) == (0, [KEPT, *ending])
    assert world.steps == ["docker dead", "local dead", *(["docker all"] if is_ended else [])]
    questions = [each.args[0] for each in world.ask.call_args_list]
    assert questions == ([] if reply is None else ["End the runs in progress that are listed above?"])


def test_the_second_pass_adds_to_the_removals_and_replaces_the_failures(world):
    world.docker.live, world.docker.results = ["run a1"], [(1, 5), (2, 0)]
    assert world.heal(everyone=True) == (0, [KEPT, ENDING, "3 leftovers removed; nothing is left"])


@pytest.mark.parametrize(
    ("scope", "code", "summary"),
    [
        (None, 0, "nothing is left on the checked clusters"),
        (name_runs("a1", clusters={"local"}), 0, "nothing is left of the named runs on the checked clusters"),
        (name_runs("a1", clusters={"docker"}), 1, "0 leftovers removed; 1 could not be removed (see above)"),
    ],
)
def test_an_unreachable_cluster_is_a_failure_only_if_the_named_run_used_it(world, scope, code, summary):
    world.docker.results = [SetupError("no Engine")]
    assert world.heal(scope=scope) == (code, ["docker: not checked: no Engine", summary])
    assert len(world.steps) == 2


def test_an_unchecked_cluster_limits_the_summary_before_a_live_run_does(world):
    world.docker.live, world.local.results = ["run a1"], [SetupError("not Linux")]
    assert world.heal() == (0, [KEPT, "local: not checked: not Linux", "nothing is left on the checked clusters"])


def test_a_cluster_that_fails_while_its_live_runs_are_ended_is_a_failure(world):
    world.docker.live, world.docker.results = ["run a1"], [(0, 0), SetupError("no Engine")]
    summary = "0 leftovers removed; 1 could not be removed (see above)"
    assert world.heal(everyone=True) == (1, [KEPT, ENDING, "docker: not checked: no Engine", summary])


@pytest.mark.parametrize(
    ("options", "step", "lines"),
    [
        ({"ssh": HOSTS}, "ssh dead", ["error", "hint", "nothing is left"]),
        ({"pods": PODS}, "shop dead", [r"error\nhint", "nothing is left of dead runs in shop"]),  # a pod's text is not trusted
    ],
)
def test_a_named_place_is_all_that_is_touched(world, options, step, lines):
    world.copies, world.manifests, world.records = ["a1"], {"a1": make_manifest("mongodb")}, [make_record("b2", False)]
    world.ssh.lines = world.shop.lines = ["error\nhint"]
    assert world.heal(**options) == (0, lines)
    assert world.steps == [step]


@pytest.mark.parametrize("options", [{"ssh": HOSTS}, {"pods": PODS}])
def test_a_named_place_that_cannot_be_reached_is_an_error(world, options):
    world.ssh.results = world.shop.results = [SetupError("no route")]
    with pytest.raises(SetupError, match="no route"):
        world.heal(**options)


def test_a_run_that_outlives_the_second_pass_still_limits_the_summary(world):
    world.ssh.lines = ["a1 is still running"]
    assert world.heal(HOSTS, everyone=True)[1][-1] == "nothing is left of dead runs"
    assert world.steps == ["ssh dead", "ssh all"]


def test_damaged_files_are_not_called_nothing(world):
    world.docker.lines, world.docker.results = [f"healed, but {DAMAGE_REMAINS}"], [(1, 0)]
    assert world.heal() == (0, [*world.docker.lines, "1 leftover removed; only damaged files remain: see above"])


def test_named_runs_are_healed_one_by_one_on_each_cluster(world):
    world.docker.results, world.docker.lines = [(1, 2), (3, 4)], ["healed"]
    assert world.heal(scope=name_runs("b2", "a1")) == (1, ["healed", "healed", "4 leftovers removed; 6 could not be removed (see above)"])
    assert world.steps == ["docker a1 dead", "docker b2 dead", "local a1 dead", "local b2 dead"]


def test_only_a_named_live_run_is_mentioned_and_ended(world):
    world.docker.live = ["run a1", "run b2 a1"]  # the second word is the id
    assert world.heal(scope=name_runs("a1")) == (0, [KEPT, "nothing is left of the named runs, except what is in progress"])
    world.steps.clear()
    assert world.heal(everyone=True, scope=name_runs("a1")) == (0, [KEPT, ENDING, "nothing is left of the named runs"])
    assert world.steps == ["docker a1 dead", "local a1 dead", "docker a1 all"]


def test_a_note_is_no_failure_but_a_run_that_needs_another_command_is(world):
    assert world.heal(scope=name_runs(notes=["a note"])) == (0, ["a note", "nothing is left of the named runs"])
    world.docker.results = [(0, 1)]
    scope = name_runs("a1", notes=["a note"], unhealed=["kept b2", "kept c3"])
    assert world.heal(scope=scope) == (1, ["a note", "kept b2", "kept c3", "0 leftovers removed; 3 could not be removed (see above)"])


@pytest.mark.parametrize(
    ("result", "code", "summary"),
    [
        ((2, 0), 0, "3 leftovers removed; nothing is left"),
        ((1, 0), 0, "2 leftovers removed; nothing is left of dead runs"),  # the other copy is that of a live run
        ((1, 1), 1, "2 leftovers removed; 1 could not be removed (see above)"),
    ],
)
def test_data_is_put_back_after_the_containers_and_by_default_not_confirmed(world, result, code, summary):
    world.copies, world.data_result, world.docker.results = ["a1", "b2"], result, [(1, 0)]
    assert world.heal() == (code, [r"put\x1bback", summary])
    assert world.steps == ["docker dead", "local dead", ("data", False, {"a1", "b2"})]


def test_only_the_data_of_named_runs_is_put_back(world):
    world.copies, world.manifests = ["a1", "b2"], {"b2": make_manifest("mongodb")}
    assert world.heal(confirmed=True, scope=name_runs("a1"))[0] == 0
    assert world.steps[2:] == [("data", True, {"a1"})]


def test_a_copy_without_its_driver_is_named_and_skipped(world):
    world.manifests = {"damaged": None, "a1": make_manifest("mongodb"), "b2": make_manifest("redis")}
    world.copies = list(world.manifests)
    assert world.heal() == (
        1,
        [
            "the data that run a1 has overwritten is not put back: pymongo is missing",
            "  to put it back: install it; then run `splitbrain heal a1`",
            r"put\x1bback",
            "2 leftovers removed; 1 could not be removed (see above)",
        ],
    )
    assert world.steps == ["docker dead", "local dead", ("data", False, {"damaged", "b2"})]


KEPT_BY_URL = "kept run a1, which is in progress on db1, db2; only its URL heals it"
LEFT_BY_URL = "run b2 may have left data on a server"


@pytest.mark.parametrize(
    ("scope", "code", "lines"),
    [
        (None, 0, [KEPT_BY_URL, LEFT_BY_URL, "nothing is left on the checked clusters"]),
        (name_runs("a1"), 0, [KEPT_BY_URL, "nothing is left of the named runs, except what is in progress"]),
        (name_runs("b2"), 1, [LEFT_BY_URL, "0 leftovers removed; 1 could not be removed (see above)"]),
        (name_runs("c3"), 0, ["nothing is left of the named runs"]),
    ],
)
def test_a_run_by_url_is_only_named_and_is_a_failure_if_it_was_asked_for(world, scope, code, lines):
    world.records = [make_record("a1", True), make_record("b2", False)]
    assert world.heal(scope=scope) == (code, lines)
