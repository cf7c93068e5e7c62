"""The argument of `heal` selects exactly its own runs, and an unclear one selects nothing. Docker and the records are mocks."""

from functools import partial
from types import SimpleNamespace
from unittest.mock import MagicMock

import msgspec
import pytest

from splitbrain.harness.cli.commands import heal_scope
from splitbrain.harness.cli.commands.heal_scope import Scope, read_manifests, select_project, select_run, select_scope
from splitbrain.harness.clusters.docker.cleanup.project_runs import ProjectRuns
from splitbrain.harness.clusters.kubernetes.record import RECORDS_FOLDER
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.store.kinds import SWEEP_PREFIX
from splitbrain.harness.store.plan import Plan

RUN_HINT = "give the id at the end of a run's name (see `splitbrain list runs`), a URL, or --compose PROJECT"
ONE_PLACE = ("`heal RUN` takes one run, and no other place", "give only one of them")
make_plan = partial(Plan, target="")


@pytest.fixture
def world(monkeypatch, tmp_path):
    """`copies` maps a run's id to its manifest or an error, `plans` a plan's path likewise, and `containers` a name to its project."""
    world = SimpleNamespace(store=tmp_path / "store", copies={}, plans={}, pod_runs=[], containers={"db": "shop", "mail": "post"})
    world.find_halting_runs = MagicMock(return_value=set())

    def give(found):
        if isinstance(found, Exception):
            raise found
        return found

    def read_plan(path, of_run, locate):
        assert (of_run, locate) == (True, False)  # a stored plan may come from someone else, so nothing is contacted
        return give(world.plans[path])

    def store_run(name, plan=None):
        (folder := world.store / name).mkdir(parents=True)
        (folder / "plan.toml").touch()
        world.plans[folder / "plan.toml"] = plan or make_plan(cluster="docker")
        return folder

    def list_records(folder):
        assert folder == RECORDS_FOLDER
        return [SimpleNamespace(run_id=run_id) for run_id in world.pod_runs]

    world.store_run = store_run
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(heal_scope, "list_journals", lambda: [tmp_path / run_id for run_id in world.copies])
    monkeypatch.setattr(heal_scope, "read_manifest", lambda folder: give(world.copies[folder.name]))
    monkeypatch.setattr(heal_scope, "read_plan", read_plan)
    monkeypatch.setattr(heal_scope, "list_records", list_records)
    monkeypatch.setattr(heal_scope, "find_halting_runs", world.find_halting_runs)
    monkeypatch.setattr(heal_scope, "read_project_runs", lambda: ProjectRuns(world.containers))
    return world


def make_manifest(*containers, projects=()):
    return SimpleNamespace(containers=containers, projects=projects)


def read_refusal(function, *arguments):
    with pytest.raises(UsageError) as caught:
        function(*arguments)
    assert caught.value.left == "nothing was touched"
    return caught.value.seen, caught.value.way_out


@pytest.mark.parametrize(
    ("options", "refusal"),
    [
        ({"urls": ["aaaaaa", "bbbbbb"]}, ONE_PLACE),
        ({"urls": ["aaaaaa"], "compose": "shop"}, ONE_PLACE),
        ({"urls": ["aaaaaa"], "namespace": "shop"}, ONE_PLACE),
        ({"urls": ["aaaaaa"], "ssh_hosts": ["a"]}, ONE_PLACE),
        ({"urls": [" "]}, ("the run or URL is empty", RUN_HINT)),
        ({"urls": ["shop"]}, ("'shop' is neither the id nor the folder of a run", RUN_HINT)),
        ({"compose": "shop", "ssh_hosts": ["a"]}, ("--compose and --ssh-hosts cannot be combined", "give only one of them")),
    ],
)
def test_an_unclear_place_is_refused(world, options, refusal):
    assert read_refusal(select_scope, make_plan(**options)) == refusal


@pytest.mark.parametrize("options", [{}, {"ssh_hosts": ["a"]}, {"urls": ["redis://localhost"]}])
def test_there_is_no_scope_without_a_run_or_a_project(world, options):
    assert select_scope(make_plan(**options)) is None


def test_the_command_line_selects_a_run_in_its_store_or_a_project(world):
    world.store_run("kv-aaaaaa")
    assert select_scope(make_plan(urls=["aaaaaa"], store=str(world.store))) == Scope("run aaaaaa", {"aaaaaa"}, {"docker"})
    assert select_scope(make_plan(compose="shop")) == Scope("the runs on shop", set(), {"docker"})


@pytest.mark.parametrize("name", ["aaaaa", "aaaaaaa", "AAAAAA", "kv", "x" * 300, "loop"])
def test_a_part_of_a_name_or_an_impossible_path_is_no_run(world, name):
    world.store_run("kv-aaaaaa")
    (world.store / "loop").symlink_to("loop")
    assert read_refusal(select_run, name, world.store) == (f"{name!r} is neither the id nor the folder of a run", RUN_HINT)


def test_a_renamed_folder_does_not_say_which_run_it_is(world):
    folder = world.store_run("kv-aaaaaa-copy")
    assert read_refusal(select_run, folder.name, world.store) == (f"the name of the folder {folder} does not end in its run's id", RUN_HINT)


def test_a_sweep_selects_each_of_its_runs_with_its_cluster(world):
    world.store_run(f"{SWEEP_PREFIX}1/my-kv-bbbbbb")
    world.store_run(f"{SWEEP_PREFIX}1/my-kv-aaaaaa", make_plan(cluster="local"))
    assert select_run(f"{SWEEP_PREFIX}1", world.store) == Scope("run aaaaaa, bbbbbb", {"aaaaaa", "bbbbbb"}, {"docker", "local"})


@pytest.mark.parametrize(("pod_run", "clusters"), [("aaaaaa", {"kubernetes"}), ("bbbbbb", set())])
def test_a_run_that_is_not_stored_is_looked_for_by_its_id(world, pod_run, clusters):
    world.pod_runs = [pod_run]
    note = f"run aaaaaa is not stored in {world.store}, so it was looked for by its id, and not on ssh hosts"
    assert select_run("aaaaaa", world.store) == Scope("run aaaaaa", {"aaaaaa"}, clusters, notes=[note])


def test_a_run_with_an_unreadable_plan_is_healed_on_this_machine(world):
    world.store_run("kv-aaaaaa", UsageError("line 3 is no TOML"))
    note = "only this machine is checked, because the run's plan cannot be read: line 3 is no TOML"
    assert select_run("aaaaaa", world.store) == Scope("run aaaaaa", {"aaaaaa"}, notes=[note])


def test_the_hosts_of_a_stored_run_need_another_command(world):
    world.store_run("kv-aaaaaa", make_plan(cluster="ssh", ssh_hosts=["a", "b c"]))
    line = "the hosts of run aaaaaa were not checked; to heal all dead runs there: splitbrain heal --ssh-hosts 'a,b c'"
    assert select_run("aaaaaa", world.store) == Scope("run aaaaaa", {"aaaaaa"}, {"ssh"}, [line])


@pytest.mark.parametrize(("halting", "run_ids"), [({"cccccc"}, {"aaaaaa", "cccccc"}), (SetupError("no Engine"), {"aaaaaa"})])
def test_a_run_includes_an_earlier_heal_that_has_halted_its_containers(world, halting, run_ids):
    world.store_run("kv-aaaaaa")
    world.copies = {"bbbbbb": make_manifest("mail"), "aaaaaa": make_manifest("db")}
    world.find_halting_runs.side_effect = [halting]
    assert select_run("aaaaaa", world.store) == Scope("run aaaaaa", run_ids, {"docker"})
    world.find_halting_runs.assert_called_once_with(("db",))


def test_an_incomplete_copy_is_left_out_and_a_damaged_one_is_marked(world):
    world.copies = {"aaaaaa": OSError(), "bbbbbb": msgspec.DecodeError(), "cccccc": None, "dddddd": make_manifest("db")}
    assert read_manifests() == {"aaaaaa": None, "bbbbbb": None, "dddddd": make_manifest("db")}
    assert select_run("aaaaaa", world.store).run_ids == {"aaaaaa"}


def test_a_project_selects_the_runs_that_were_attached_to_nothing_else(world):
    world.copies = {
        "aaaaaa": make_manifest("mail"),
        "bbbbbb": make_manifest("db"),
        "cccccc": make_manifest("db", "mail"),
        "dddddd": OSError(),
        "eeeeee": make_manifest("gone", projects=["shop"]),
    }
    unhealed = [
        "kept run cccccc, which also has containers outside shop; `splitbrain heal cccccc` heals all of them",
        "kept run dddddd, whose copy of the data is damaged and names no project; see `splitbrain heal dddddd`",
    ]
    assert select_project("Shop") == Scope("the runs on shop", {"bbbbbb", "eeeeee"}, {"docker"}, unhealed)


def test_a_run_without_a_known_project_counts_as_left_only_if_the_project_is_down(world):
    world.copies = {"aaaaaa": make_manifest("web", "cache")}
    line = "kept run aaaaaa, whose project is unknown, since its containers are gone (cache, web); "
    line += "start that project, then run `splitbrain heal aaaaaa`"
    assert select_project("shop") == Scope("the runs on shop", set(), {"docker"}, notes=[line])
    note = "no container or record names the project down; known projects: post, shop"
    assert select_project("down") == Scope("the runs on down", set(), {"docker"}, [line], [note])


def test_an_engine_without_projects_says_so(world):
    world.containers = {}
    assert select_project("shop").notes == ["no container or record names the project shop; known projects: none"]
