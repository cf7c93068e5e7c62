"""Single decisions on which the original's safety or a copy's verdict depends. The Engine and Compose are imitated."""

import contextlib
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.cli.commands import heal_scope
from splitbrain.harness.clusters.docker.cleanup.marker import mark_copy
from splitbrain.harness.clusters.docker.cleanup.project_runs import ProjectRuns
from splitbrain.harness.clusters.docker.copies import lifecycle
from splitbrain.harness.clusters.docker.copies.disks.disks_nodes import CopyDisks
from splitbrain.harness.clusters.docker.copies.isolation.images import ImageSupply
from splitbrain.harness.clusters.docker.copies.isolation.isolation import isolate_model
from splitbrain.harness.clusters.docker.engine.labels import SERVICE
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.cluster import Completed, NodeLocation
from splitbrain.harness.core.protocols.copies import Copy, CopySource
from splitbrain.harness.core.secrets.masking import register_secrets
from splitbrain.harness.experiments.search.loop import SearchSettings
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.provenance import store_plan
from tests.harness.gated_project import imitate_project

SOURCE = CopySource(("/srv/shop/compose.yaml",))
COPY = Copy("abcdef", "sb-abcdef", "compose.json", disks={"devices": {"data": "/dev/loop9"}})


@pytest.mark.parametrize("nemesis", [["default"], ["kill"]])
def test_a_group_that_needs_an_operator_is_killed_only_on_request(nemesis, tmp_path, monkeypatch):
    project = imitate_project(tmp_path, monkeypatch)
    project.survey = project.survey._replace(unsuitable={"kill": "it needs an operator"})
    Path("compose.yaml").touch()
    monkeypatch.setattr(lifecycle, "open_copy", lambda *_: contextlib.nullcontext(COPY))
    project.run(compose="compose.yaml", nemesis=nemesis, time_limit=60.0)
    assert ("kill" in project.driver.clearance.unsupported) is (nemesis == ["default"])


def test_a_search_on_copies_passes_on_which_faults_were_named(tmp_path):
    plan = Plan("redis", compose_files=list(SOURCE.files), nemesis=["default", "kill", "pause"], chosen_faults=["pause"])
    assert SearchSettings(plan, tmp_path, 1).named == {"kill"}


def test_no_fault_is_withheld_from_a_copy_that_was_not_inspected():
    assert not set_up(Plan("redis", "docker", compose_files=list(SOURCE.files))).hazards


def test_no_mount_changes_the_hosts_files(tmp_path):
    relabelled = {"type": "bind", "source": str(tmp_path), "target": "/a", "read_only": True, "bind": {"selinux": "Z"}}
    mounts = [relabelled, {"type": "volume", "source": "data", "target": "/b"}]
    volume = {"name": "data", "driver_opts": {"type": "tmpfs", "o": "bind", "device": "/srv/data"}}
    model = isolate_model({"name": "shop", "services": {"db": {"volumes": mounts}}, "volumes": {"data": volume}}, SOURCE, COPY.id).model
    assert "selinux" not in str(model) and "/srv/data" not in str(model)


def test_the_users_images_are_neither_pulled_again_nor_removed(tmp_path):
    engine, compose = MagicMock(), MagicMock()
    engine.api.inspect_image.return_value = {"RepoTags": ["mine:latest"]}
    compose.run.return_value = Completed(0, "", "")
    model = {"services": {"db": {"image": "db", "pull_policy": "always"}, "app": {"build": {"context": "/x"}}}}
    ImageSupply(engine, compose, tmp_path, print).provide(model, offline=False, reuse=False)
    assert not any("pull" in call.args[0] for call in compose.run.call_args_list)
    assert model["services"]["db"]["pull_policy"] == "never"
    engine.api.remove_image.assert_not_called()


def test_only_its_owner_can_read_the_resolved_file(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    assert mark_copy(MagicMock(), COPY.id, "compose.yaml").stat().st_mode & 0o077 == 0


def test_the_commands_of_a_schedule_are_checked(monkeypatch):
    monkeypatch.setattr(lifecycle, "Engine", MagicMock())
    monkeypatch.setattr(lifecycle, "resolve_model", lambda *_: {"name": "shop", "services": {"db": {}}})
    with pytest.raises(UsageError, match="shop-db-1"):
        lifecycle._design_copy(MagicMock(), SOURCE, lifecycle.CopySettings(["docker kill shop-db-1"]), print)


@pytest.mark.parametrize(("is_of_series", "service"), [(True, "db"), (False, "edited")])
def test_only_the_copies_of_a_series_share_the_project_as_it_was_first_read(monkeypatch, is_of_series, service):
    def design(name, reuse_images):
        monkeypatch.setattr(lifecycle, "resolve_model", lambda *_: {"name": "shop", "services": {name: {}}})
        blueprint, _ = lifecycle._design_copy(MagicMock(), SOURCE, lifecycle.CopySettings(reuse_images=reuse_images), print)
        return blueprint.model["services"]

    monkeypatch.setattr(lifecycle, "Engine", MagicMock())
    design("db", reuse_images=False).clear()
    assert list(design("edited", reuse_images=is_of_series)) == [service]


def test_a_failed_set_up_ends_the_start(monkeypatch):
    monkeypatch.setattr(lifecycle, "_bring_up", MagicMock())
    with pytest.raises(SetupError, match=COPY.project):
        lifecycle._start_copy(MagicMock(), MagicMock(), COPY, MagicMock(), "echo $COMPOSE_PROJECT_NAME; false", None, print)


def test_the_stored_plan_has_no_password(tmp_path):
    register_secrets(["sesame"])
    store_plan(Plan("redis", set_up="login sesame", copy=COPY), tmp_path / "plan.toml")
    assert "sesame" not in (tmp_path / "plan.toml").read_text()


def test_healing_a_files_copies_spares_other_runs(monkeypatch):
    found = ProjectRuns({})
    for run, projects in {"ours": [COPY.project], "unknown": [], "wider": [COPY.project, "shop"]}.items():
        found.add(run, [], projects)
    monkeypatch.setattr(heal_scope, "read_project_runs", lambda: found)
    monkeypatch.setattr(heal_scope, "find_copies", lambda _: {COPY.id})
    assert heal_scope.select_copies("compose.yaml").run_ids == {"ours", COPY.id}


@pytest.mark.parametrize("other_state", ["running", "exited"])
def test_a_disk_is_not_a_nodes_own_while_another_container_uses_it(other_state):
    engine, mounts = MagicMock(), [{"Name": "data", "Destination": "/data", "RW": True}]
    states = {"db": "running", "other": other_state}
    engine.api.containers.return_value = [
        {"Id": name, "State": states[name], "Mounts": mounts, "Labels": {SERVICE: name}} for name in states
    ]
    location = CopyDisks(engine, COPY).add_disks(NodeLocation([], "", []), "db")
    assert bool(location.disks) is (other_state == "exited")
