"""The copy's next Compose file lets Compose replace what it would replace in the original, and shares no more with that than the first."""

import json
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.copies import lifecycle
from splitbrain.harness.clusters.docker.copies.changes.change_data import DataFolders, explain_emptying
from splitbrain.harness.clusters.docker.copies.changes.change_design import list_changed_services, merge_change
from splitbrain.harness.clusters.docker.copies.changes.change_file import check_change, read_steps
from splitbrain.harness.clusters.docker.copies.changes.change_preparation import design_change
from splitbrain.harness.clusters.docker.copies.isolation import filling
from splitbrain.harness.clusters.docker.copies.isolation.binds import STAGE, Bind
from splitbrain.harness.clusters.docker.copies.isolation.change_lock import add_locks
from splitbrain.harness.clusters.docker.copies.isolation.isolation import isolate_model
from splitbrain.harness.clusters.docker.copies.isolation.networks import BRIDGE_NAME
from splitbrain.harness.clusters.docker.copies.isolation.original import OriginalSurvey
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.copies.project.resolve import resolve_model
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.core.verdicts.fix_steps import STEPS_KEY, Step
from splitbrain.harness.run.overrides.lock import Lock
from testkit.harness.copies import write_compose
from testkit.programs import require_program

pytestmark = pytest.mark.external
DB = {"image": "redis", "volumes": ["data:/data"]}
WEB = {"image": "web", "volumes": ["./uploads:/uploads"]}
ADDED_DISK = {"type": "volume", "target": "/layer"}


@pytest.fixture
def design(tmp_path):
    """Return a function that gives a copy's first and next file, and its change, for an override."""
    require_program("docker-compose")

    def design(services, web=WEB, **sections):
        (tmp_path / "uploads").mkdir()
        (tmp_path / "uploads" / "db.conf").write_text("")
        file = write_compose(tmp_path, {"db": DB, "web": web}, volumes={"data": {}})
        source = CopySource((str(file),), change=str(write_compose(tmp_path, services, "change.yaml", **sections)))
        compose = Compose()

        def isolate(model, related):
            return isolate_model(model, source, "abc123", required=(), related_binds=related)

        running, change = design_change(compose, source, resolve_model(compose, source), isolate, lambda model: None)
        for service in running.model["services"].values():
            service.setdefault("volumes", []).append(ADDED_DISK)
        in_legacy_syntax = merge_change(running, change.blueprint, change.replaced, is_legacy=True)
        (tmp_path / "next.json").write_text(json.dumps(in_legacy_syntax))
        assert not compose.run([f"--file={tmp_path / 'next.json'}", "config"]).code
        return running.model, merge_change(running, change.blueprint, change.replaced, is_legacy=False), change

    return design


def find_source(model, service, target):
    (source,) = [mount["source"] for mount in model["services"][service]["volumes"] if mount["target"] == target]
    return model["volumes"][source]["name"] if source in model["volumes"] else source


def test_a_change_that_the_copy_lacks_still_replaces_its_container(design):
    first, changed, change = design({"db": {"ports": ["6379:6379"]}})
    assert (change.replaced, changed["services"]["web"]) == (["db"], first["services"]["web"])
    assert changed["services"]["db"]["labels"] != first["services"]["db"]["labels"]
    assert "ports" not in changed["services"]["db"]
    assert ADDED_DISK not in changed["services"]["db"]["volumes"]
    assert find_source(changed, "db", "/data") == find_source(first, "db", "/data")


def test_a_setting_that_only_a_current_compose_knows_replaces_its_container():
    def describe(**settings):
        return {"services": {"db": {"image": "redis", **settings}}}

    current = MagicMock(is_legacy=False, version=())
    assert list_changed_services(describe(), describe(develop={"watch": []}), current) == ["db"]  # as `config --hash` shows


def test_a_volume_with_another_name_is_a_new_one_and_not_the_originals(design):
    first, changed, change = design({}, volumes={"data": {"name": "production", "external": True}})
    assert change.replaced == ["db"]
    assert find_source(changed, "db", "/data") not in (find_source(first, "db", "/data"), "production")


def test_a_copy_has_a_lock_only_for_the_plain_up_and_never_the_originals(design):
    lock = Lock("1", "shop")
    _, changed, change = design({"db": {"restart": "always", "volumes": [lock.mount]}}, volumes={lock.key: lock.definition})
    assert lock.key not in json.dumps(changed)
    locked = add_locks(changed, change.locks, "sb-abc123")
    assert lock.mount in locked["services"]["db"]["volumes"]
    assert locked["volumes"][lock.key] == {"external": True, "name": f"sb-abc123_{lock.key}"}


def test_a_volume_with_another_key_is_the_same_one(design, tmp_path):
    first, changed, change = design({"db": {"volumes": ["kept:/data"]}}, volumes={"kept": {"name": f"{tmp_path.name.lower()}_data"}})
    assert (change.replaced, changed["services"]["db"]) == ([], first["services"]["db"])


def test_both_files_lead_to_the_same_copy_of_a_folder(design, tmp_path):
    first, changed, _ = design({"db": {"volumes": ["./uploads/db.conf:/db.conf:ro"]}, "web": {"environment": {"NEW": "1"}}})
    folder = find_source(first, "web", "/uploads")
    assert folder == find_source(changed, "web", "/uploads") != str(tmp_path / "uploads")
    assert find_source(changed, "db", "/db.conf") == f"{folder}/db.conf"


def test_a_new_network_is_internal_and_takes_no_existing_bridge(design):
    first, changed, _ = design({"db": {"networks": ["back", "default"]}}, networks={"back": {}})
    assert changed["networks"]["default"] == first["networks"]["default"]
    assert changed["networks"]["back"]["internal"]
    assert len({network["driver_opts"][BRIDGE_NAME] for network in changed["networks"].values()}) == 2


def test_a_service_that_could_reach_the_host_is_not_added_and_gets_no_step(design):
    spy = {"image": "spy", "volumes": ["/var/run/docker.sock:/var/run/docker.sock"]}
    steps = [{"kind": "exec", "says": "Look", "services": ["spy"], "arguments": ["ls"]}]
    first, changed, change = design({"spy": spy, "db": {"restart": "always"}}, **{STEPS_KEY: steps})
    assert (changed["services"].keys(), change.steps) == (first["services"].keys(), [])


def test_a_volume_keeps_the_definition_that_the_copy_has_given_it(design):
    first, _, change = design({"db": {"restart": "always"}})
    first["volumes"]["data"] = on_a_disk = {"name": "sb-abc123_data", "external": True}
    assert merge_change(Blueprint("abc123", first), change.blueprint, change.replaced, is_legacy=True)["volumes"]["data"] == on_a_disk


def test_compose_1_gets_a_new_volume_in_the_syntax_in_which_it_replaces_an_added_one(design):
    first, _, change = design({"db": {"volumes": ["new:/layer"]}}, volumes={"new": {}})
    changed = merge_change(Blueprint("abc123", first), change.blueprint, change.replaced, is_legacy=True)
    assert "new:/layer:rw" in changed["services"]["db"]["volumes"]


def test_a_password_that_only_the_override_has_is_masked(design):
    design({"db": {"environment": {"REDIS_PASSWORD": "juniper-7-harbour"}}})
    assert "juniper" not in mask("it says juniper-7-harbour")


def test_more_containers_leave_the_existing_ones_alone(design):
    first, changed, change = design({"web": {"scale": 2}})
    assert (change.replaced, changed["services"]["web"]) == ([], first["services"]["web"] | {"scale": 2})


@pytest.mark.parametrize(("settings", "may_adopt"), [({"restart": "always"}, True), ({"build": {"args": {"VERSION": "2"}}}, False)])
def test_the_originals_image_does_not_stand_in_for_a_changed_build(design, settings, may_adopt):
    _, _, change = design({"web": settings}, web={"build": {"context": "."}})
    assert ("web" in change.blueprint.original_tags) == may_adopt


@pytest.mark.parametrize(
    ("sections", "problem"),
    [
        ({"services": {"web": {"privileged": True}}}, "concerns only web.*privileged"),
        ({"services": {}, "volumes": {"data": {"driver_opts": {"type": "none", "o": "bind", "device": "/mnt"}}}}, "options of the volume"),
    ],
)
def test_a_change_that_no_copy_could_show_is_refused(design, sections, problem):
    with pytest.raises(UsageError, match=problem):
        design(**sections)


def test_another_name_for_the_project_is_refused():
    with pytest.raises(UsageError, match="renames"):
        check_change("change.yaml", {"name": "shop"}, {"name": "store"}, [])


def test_without_may_name_a_service_that_the_override_adds(tmp_path, monkeypatch):
    require_program("docker-compose")
    monkeypatch.setattr(lifecycle, "Engine", MagicMock())
    monkeypatch.setattr(lifecycle, "survey_original", lambda *_: OriginalSurvey())
    file = write_compose(tmp_path, {"db": {"image": "redis"}})
    override = write_compose(tmp_path, {"db": {"restart": "always"}, "mail": {"image": "mail"}}, "change.yaml")
    source = CopySource((str(file),), without=("mail",), change=str(override))
    _, change = lifecycle._design_copy(Compose(), source, lifecycle.DEFAULT_SETTINGS, print)
    assert list(change.blueprint.model["services"]) == ["db"]


def test_a_file_that_only_the_override_mounts_is_copied_into_the_copys_volume(tmp_path, monkeypatch):
    file = tmp_path / "redis.conf"
    file.write_text("appendonly yes")
    model = {"name": "shop", "services": {"db": {"image": "redis"}}}
    added = Bind("db", str(file), {"type": "bind", "source": str(file), "target": "/redis.conf"})
    running = isolate_model(model, CopySource((str(tmp_path / "compose.yaml"),)), "abc123", related_binds=[added])
    engine, run_helper = MagicMock(), MagicMock()
    engine.api.create_volume.return_value = {"Name": "files", "Mountpoint": "/volumes/files"}
    monkeypatch.setattr(filling, "_run_helper", run_helper)
    filling.fill_private_copies(engine, running)
    *_, request, mounts = run_helper.call_args.args
    assert [destination for _, destination in request["copies"]] == [f"{STAGE}{file}"]
    assert [mount["Source"] for mount in mounts if mount["Target"] == STAGE] == ["files"]


@pytest.mark.parametrize(("services", "problem"), [({"db": {"privileged": True}}, "privileged"), ({"db": {"image": "redis"}}, "nothing")])
def test_an_override_is_refused_before_anything_starts(design, services, problem):
    with pytest.raises(UsageError, match=problem):
        design(services)


def test_steps_are_read_as_compose_would_read_them(tmp_path):
    step = '{"kind": "exec", "says": "Count", "services": ["db"], "arguments": ["echo", "$$HOME", "yes"], "index": 2}'
    (tmp_path / "fix.yaml").write_text(f"services:\n  db:\n    ports: !reset []\n{STEPS_KEY}:\n- {step}\n")
    assert read_steps(str(tmp_path / "fix.yaml"), ["db"]) == [Step("exec", "Count", ("db",), ("echo", "$HOME", "yes"), index=2)]


@pytest.mark.parametrize(
    "step",
    [
        "rm -r data",
        {"kind": "shell", "arguments": ["ls"]},
        {"kind": "stop", "services": ["--all"]},
        {"kind": "remove"},
        {"kind": "up", "services": ["db"]},
        {"kind": "exec", "services": ["db"], "arguments": ["ls"], "user": "root"},
        {"kind": "exec", "arguments": ["ls"]},
        {"kind": "exec", "services": ["db"]},
        {"kind": "save", "services": ["db"], "folder": "data", "file": "a.tar"},
        {"kind": "restore", "services": ["db"], "folder": "/data", "file": "secrets.tar"},
    ],
)
def test_a_step_that_is_incomplete_or_leads_outside_the_copy_is_refused(tmp_path, step):
    (tmp_path / "fix.yaml").write_text(json.dumps({STEPS_KEY: [step if isinstance(step, str) else {"says": "Do", **step}]}))
    with pytest.raises(UsageError):
        read_steps(str(tmp_path / "fix.yaml"), ["db"])


def read_text(folder, text, encoding="utf-8"):
    (folder / "fix.yaml").write_text(text, encoding=encoding)
    return read_steps(str(folder / "fix.yaml"), ["db"])


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_steps_are_found_in_each_encoding_that_compose_reads(tmp_path, encoding):
    assert read_text(tmp_path, f"{STEPS_KEY}: [{{kind: up, says: Start}}]", encoding) == [Step("up", "Start")]


@pytest.mark.parametrize("text", ['{\n\t"services": {}\n}', "x-a: &same 1\nx-b: &same 2", f"{STEPS_KEY}:"])
def test_a_file_without_steps_need_suit_only_compose(tmp_path, text):
    assert read_text(tmp_path, text) == []


def test_an_unreadable_line_is_not_quoted(tmp_path):
    with pytest.raises(UsageError, match="line 3") as refusal:
        read_text(tmp_path, f"{STEPS_KEY}: []\nx-a: &same walnut-4-lantern\nx-b: &same saffron-3-bridge")
    assert "walnut" not in str(refusal.value) and "saffron" not in str(refusal.value)


def test_a_folder_is_restored_under_its_own_name(tmp_path):
    def move(source, destination):
        common = {"says": "Move", "services": ["db"], "file": "a.tar"}
        steps = [{"kind": "save", "folder": source, **common}, {"kind": "restore", "folder": destination, **common}]
        return [step.folder for step in read_text(tmp_path, json.dumps({STEPS_KEY: steps}))]

    assert move("/old/data/", "/new/data/") == ["/old/data", "/new/data"]
    with pytest.raises(UsageError, match="another name"):
        move("/old", "/new")


def place(container, volume, folder):
    return DataFolders({"Id": container, "Mounts": [{"Type": "volume", "Name": volume, "Destination": "/data"}] if volume else []}, folder)


@pytest.mark.parametrize(
    ("new", "backing", "cause"),
    [
        (place("new", "old", ["/data"]), "named-volume", ""),
        (place("new", "old", []), "named-volume", ""),
        (place("new", "old", ["/data/18"]), "named-volume", "now keeps its data in /data/18"),
        (place("new", "other", ["/data"]), "named-volume", "another volume"),
        (place("new", "", []), "layer", "in no volume"),
    ],
)
def test_a_server_is_emptied_unless_it_works_on_the_old_files(new, backing, cause):
    why = explain_emptying(place("old", "old", ["/data"]), new, {"/data": backing})
    assert cause in why
    assert bool(why) == bool(cause)
