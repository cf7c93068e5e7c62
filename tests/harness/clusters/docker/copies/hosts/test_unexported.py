"""A stack that `.env` changes is not copied until the user has said whether Swarm gets those variables."""

import pytest

from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.copies.hosts.reading import Reading
from splitbrain.harness.clusters.docker.copies.project.resolve import resolve_model
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.copies import CopySource
from testkit.harness.copies import COMPOSE_VERSIONS, use_compose, write_compose

pytestmark = pytest.mark.external
AS_STACK = Reading(is_stack=True, hosts=0)
SYNCED = {"environment": {"MODE": "${DB_SYNC:-no}"}}


@pytest.fixture(params=COMPOSE_VERSIONS)
def compose(request, monkeypatch):
    use_compose(request.param, monkeypatch)
    return Compose()


def write_stack(folder, db, variables="DB_SYNC=always"):
    (folder / ".env").write_text(f"COMPOSE_PROJECT_NAME=shop\nUNUSED=1\n{variables}\n")
    return CopySource((str(write_compose(folder, {"db": {"image": "redis", **db}}, "stack.yaml")),))


@pytest.mark.parametrize("db", [SYNCED, {"environment": ["DB_SYNC"]}, {"command": "${DB_SYNC:?}"}])
def test_a_variable_that_only_the_file_sets_is_refused_by_its_name(compose, tmp_path, db):
    with pytest.raises(UsageError, match="takes DB_SYNC from") as refusal:
        AS_STACK.check_variables(compose, write_stack(tmp_path, db))
    assert "always" not in refusal.value.seen


def test_each_way_out_gives_the_stack_that_swarm_would_get(compose, tmp_path, monkeypatch):
    def read_mode(*env_files):
        source = CopySource(files, env_files=tuple(str(tmp_path / name) for name in env_files))
        AS_STACK.check_variables(compose, source)
        return resolve_model(compose, source)["services"]["db"]["environment"]["MODE"]

    files = write_stack(tmp_path, SYNCED).files
    (tmp_path / "empty.env").touch()
    assert (read_mode(".env"), read_mode("empty.env")) == ("always", "no")
    monkeypatch.setenv("DB_SYNC", "everysec")
    assert read_mode() == "everysec"


def test_a_file_that_changes_nothing_and_that_of_a_compose_project_are_accepted(compose, tmp_path):
    AS_STACK.check_variables(compose, write_stack(tmp_path, SYNCED, "DB_SYNC=no"))
    source = write_stack(tmp_path, SYNCED)
    Reading(is_stack=False, hosts=0).check_variables(compose, source)
    assert resolve_model(compose, source)["services"]["db"]["environment"] == {"MODE": "always"}
