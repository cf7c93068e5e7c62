"""The copy's next Compose file lets Compose replace what it would replace in the original, and shares no more with that than the first."""

import json

import pytest

from splitbrain.harness.clusters.docker.copies.change_data import DataFolders, explain_emptying
from splitbrain.harness.clusters.docker.copies.change_design import merge_change
from splitbrain.harness.clusters.docker.copies.change_file import read_steps
from splitbrain.harness.clusters.docker.copies.change_preparation import design_change
from splitbrain.harness.clusters.docker.copies.isolation import isolate_model
from splitbrain.harness.clusters.docker.copies.networks import BRIDGE_NAME
from splitbrain.harness.clusters.docker.copies.program import Compose
from splitbrain.harness.clusters.docker.copies.resolve import resolve_model
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.fix_steps import STEPS_KEY, Step
from splitbrain.harness.core.protocols.copies import CopySource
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

    def design(services, **sections):
        (tmp_path / "uploads").mkdir()
        (tmp_path / "uploads" / "db.conf").write_text("")
        file = write_compose(tmp_path, {"db": DB, "web": WEB}, volumes={"data": {}})
        source = CopySource((str(file),), change=str(write_compose(tmp_path, services, "change.yaml", **sections)))
        compose = Compose()

        def isolate(model, related):
            return isolate_model(model, source, "abc123", required=(), related_binds=related)

        running, change = design_change(compose, source, resolve_model(compose, source), isolate)
        for service in running.model["services"].values():
            service["volumes"].append(ADDED_DISK)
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


def test_a_volume_with_another_name_is_a_new_one_and_not_the_originals(design):
    first, changed, change = design({}, volumes={"data": {"name": "production", "external": True}})
    assert change.replaced == ["db"]
    assert find_source(changed, "db", "/data") not in (find_source(first, "db", "/data"), "production")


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
    first, changed, change = design({"spy": spy}, **{STEPS_KEY: steps})
    assert (changed["services"], change.steps) == (first["services"], [])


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
