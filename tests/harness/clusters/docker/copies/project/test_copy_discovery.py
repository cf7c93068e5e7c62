"""A copy is made of the files and variables that a plain `docker compose up` reads. Each version of Compose is its own oracle."""

import os
from pathlib import Path

import pytest
import yaml

from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.copies.project.resolve import resolve_model
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.run.preparation.project_files import settle_project_files
from splitbrain.harness.store.plan import Plan
from testkit.harness.copies import (
    COMPOSE_VERSIONS,
    REDIS,
    assert_nothing_remains,
    prepare_image,
    run_splitbrain,
    use_compose,
    write_compose,
)

pytestmark = pytest.mark.docker
BOTH, BELOW = "compose.yaml:prod.yaml", "sub/compose.yaml:prod.yaml"


@pytest.fixture(params=COMPOSE_VERSIONS)
def compose(request, monkeypatch, tmp_path):
    use_compose(request.param, monkeypatch)
    monkeypatch.chdir(tmp_path)
    Path("sub").mkdir()
    for name in ("compose.yaml", "compose.override.yaml", "prod.yaml", "sub/compose.yaml"):
        write_compose(tmp_path, {"db": {"image": "x", "environment": {name: "a=${A:-} b=${B:-}"}}}, name)
    return Compose()


def settle(value, **fields):
    plan = Plan("", compose=value, **fields)
    settle_project_files(plan)
    return plan


@pytest.mark.parametrize(
    ("value", "files", "shell", "fields"),
    [
        ("compose.yaml", {".env": f"COMPOSE_FILE={BOTH}"}, {}, {}),
        ("compose.yaml", {".env": "COMPOSE_FILE=compose.yaml"}, {}, {}),
        ("compose.yaml", {".env": "COMPOSE_FILE=compose.yaml"}, {"COMPOSE_FILE": BOTH}, {}),
        (".", {".env": f"# COMPOSE_FILE={BOTH}"}, {}, {}),
        (".", {".env": 'S=prod\r\nCOMPOSE_PATH_SEPARATOR=;\r\nexport COMPOSE_FILE="compose.yaml;${S}.yaml" # why\r\n'}, {}, {}),
        ("sub/compose.yaml", {".env": f"COMPOSE_FILE={BELOW}\nA=outer"}, {}, {}),
        (".", {".env": f"COMPOSE_FILE={BELOW}\nA=outer\nC=c", "sub/.env": "A=inner\nB=${C}"}, {}, {}),
        (".", {".env": "A=outer", "sub/.env": "A=inner\nB=inner"}, {"COMPOSE_FILE": BELOW}, {}),
        (".", {"ci.env": f"COMPOSE_FILE={BOTH}\nA=ci", ".env": "B=b"}, {}, {"env_file": ["ci.env"]}),
        (".", {"ci.env": f"COMPOSE_FILE={BOTH}\nA=ci"}, {"COMPOSE_ENV_FILES": "ci.env"}, {}),
        (".", {"ci.env": f"COMPOSE_FILE={BOTH}\nA=ci", ".env": "COMPOSE_ENV_FILES=ci.env"}, {}, {}),
        (".", {"sub/.env": "A=inner"}, {}, {"project_directory": "sub"}),
        (".", {"docker-compose.yml": "services: {db: {image: x, environment: {old: name}}}"}, {}, {}),
    ],
)
def test_a_copy_has_the_settings_of_a_plain_up(compose, monkeypatch, value, files, shell, fields):
    for name, text in files.items():
        Path(name).write_text(text)
    for name, text in shell.items():
        monkeypatch.setenv(name, text)
    options = [f"--{name.replace('_', '-')}={''.join(given)}" for name, given in fields.items()]
    expected = yaml.safe_load(compose.run([*options, "config"]).stdout)["services"]["db"]["environment"]
    source = settle(value, **fields).copy_source
    os.chdir("/")  # a replay has another folder and shell
    for name in shell:
        monkeypatch.delenv(name)
    assert resolve_model(compose, source)["services"]["db"]["environment"] == expected


def test_profiles_come_from_the_variables_that_chose_the_files(compose, tmp_path):
    write_compose(tmp_path, {name: {"image": "x", "profiles": [name]} for name in ("used", "unused")}, "prod.yaml")
    Path(".env").write_text(f"COMPOSE_FILE={BELOW}\nP=used\nCOMPOSE_PROFILES=${{P}}")
    os.chdir("/")
    assert set(resolve_model(compose, settle(str(tmp_path)).copy_source)["services"]) == {"db", "used"}


def test_a_named_file_is_never_replaced_and_an_exact_list_never_grows(compose, capsys):
    Path(".env").write_text(f"COMPOSE_FILE={BELOW}")
    assert settle("compose.yaml").compose_files[0] == os.path.abspath("compose.yaml")
    assert "prod.yaml" in capsys.readouterr().err
    printed = settle("sub/compose.yaml,").compose_options["--compose"]
    assert settle(printed).compose_files == [os.path.abspath("sub/compose.yaml")]


def test_a_missing_file_is_traced_to_the_variable(compose):
    Path(".env").write_text("COMPOSE_FILE=compose.yaml:gone.yaml")
    with pytest.raises(UsageError, match=r"COMPOSE_FILE.*gone\.yaml"):
        settle(".")


def test_run_alone_finds_the_loss_that_another_file_causes(tmp_path, monkeypatch):
    use_compose("current", monkeypatch)
    write_compose(tmp_path, {"redis": {"image": prepare_image(), "command": REDIS, "volumes": ["/data"]}})
    write_compose(tmp_path, {"redis": {"command": [*REDIS, "--appendonly", "${AOF:-yes}"]}}, "prod.yaml")
    (tmp_path / "ci.env").write_text(f"COMPOSE_FILE={BOTH}\nAOF=no")
    (tmp_path / "kill.toml").write_text('[[line]]\nat = "1s"\nfault = "kill"\ntarget = "all"\nfor = "1s"')
    with assert_nothing_remains():
        done = run_splitbrain(tmp_path, "run", "--env-file=ci.env", "--schedule=kill.toml", "--time-limit=5s", "--healthy=2", "--details")
    assert done.returncode == 1
    assert "compose.yaml + prod.yaml + ci.env" in " ".join(done.stdout.split())
