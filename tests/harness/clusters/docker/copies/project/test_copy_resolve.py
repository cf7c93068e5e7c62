"""Both versions of Compose resolve a project to a model that means the same when it is read again."""

import json
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.copies.isolation.images import ImageSupply
from splitbrain.harness.clusters.docker.copies.isolation.isolation import isolate_model
from splitbrain.harness.clusters.docker.copies.project.resolve import NOTES, resolve_model
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.copies import CopySource
from testkit.harness.copies import COMPOSE_VERSIONS, use_compose, write_compose

pytestmark = pytest.mark.external
PROJECT = """
services:
  db:
    extends: {file: base.yaml, service: base}
    env_file: db.env
    environment: ["PRICE=$$5 é", "BLANK=${NOT_SET}", "OCTAL=010"]
    volumes: ["./conf:/conf:ro", "data:/data:nocopy", /scratch]
    ulimits: {core: 0}
  tool: {image: x, profiles: [tools]}
  debug: {image: x, profiles: [debug]}
volumes: {data: }
"""


@pytest.fixture(params=COMPOSE_VERSIONS)
def compose(request, monkeypatch):
    use_compose(request.param, monkeypatch)
    return Compose()


def resolve(compose, *files, profiles=()):
    return resolve_model(compose, CopySource(tuple(map(str, files)), profiles))


def test_a_project_is_resolved_as_compose_would_start_it(compose, tmp_path):
    file = tmp_path / "compose.yaml"
    file.write_text(PROJECT, encoding="utf-8-sig", newline="\r\n")
    (tmp_path / ".env").write_text("TAG=7\nCOMPOSE_PROFILES=tools\nCOMPOSE_PROJECT_NAME='shop'\n", newline="\r\n")
    (tmp_path / "db.env").write_text("MODE=fast\n")
    write_compose(tmp_path, {"base": {"image": "db:${TAG}"}}, "base.yaml")
    model = resolve(compose, file, write_compose(tmp_path, {"db": {"user": "5"}}, "more.yaml"))
    db = model["services"]["db"]
    assert (model["name"], list(model["services"])) == ("shop", ["db", "tool"])
    assert (db["image"], db["user"], db["networks"]) == ("db:7", "5", {"default": {}})
    assert db["environment"] == {"PRICE": "$$5 é", "BLANK": "", "OCTAL": "010", "MODE": "fast"}
    assert db["volumes"] == [
        {"type": "bind", "source": f"{tmp_path}/conf", "target": "/conf", "read_only": True},
        {"type": "volume", "source": "data", "target": "/data", "volume": {"nocopy": True}},
        {"type": "volume", "target": "/scratch"},
    ]
    assert "NOT_SET" in model[NOTES][0]
    again = write_compose(tmp_path, model["services"], "again.json", volumes=model["volumes"])
    assert resolve(compose, again)["services"] == model["services"]
    assert list(resolve(compose, file, profiles=("debug",))["services"]) == ["db", "debug"]
    with pytest.raises(UsageError, match="tols") as refusal:
        resolve(compose, file, profiles=("tols",))
    assert "tools" in refusal.value.way_out


@pytest.mark.parametrize(
    ("name", "encoding"), [("compose.yaml", "cp1252"), ("compose.yaml", "utf-16"), (".env", "utf-16"), (".env", "cp1252")]
)
def test_another_encoding_is_read_or_named(compose, name, encoding, tmp_path):
    for file, text in {"compose.yaml": "services: {db: {image: x, user: 'é${WHO}'}}", ".env": "WHO=ü\n"}.items():
        (tmp_path / file).write_text(text, encoding=encoding if file == name else "utf-8")
    try:
        outcome = resolve(compose, tmp_path / "compose.yaml")["services"]["db"]["user"]
    except UsageError as error:
        outcome = error.way_out
    assert outcome == "éü" or f"{name} as UTF-8" in outcome


@pytest.mark.parametrize("db", [{"image": "${NOT_SET}"}, {"image": "x${NOT_SET}", "volumes": [{"type": "bind", "target": "/x"}]}])
def test_a_blank_value_is_refused_with_the_unset_variable(compose, db, tmp_path):
    with pytest.raises(UsageError, match="NOT_SET"):
        resolve(compose, write_compose(tmp_path, {"db": db}))


def test_includes_and_secrets_from_variables_need_no_env_file_afterwards(tmp_path, monkeypatch):
    use_compose("current", monkeypatch)
    (tmp_path / ".env").write_text("TOKEN='a$b'\n")
    write_compose(tmp_path, {"other": {"image": "x"}}, "other.yaml")
    token = {"token": {"environment": "TOKEN"}}
    db = {"image": "x", "secrets": ["token"], "configs": ["token"]}
    model = resolve(Compose(), write_compose(tmp_path, {"db": db}, secrets=token, configs=token, include=["other.yaml"]))
    assert "other" in model["services"]
    assert [model["configs"][use["source"]]["content"] for use in model["services"]["db"]["configs"]] == ["a$$b", "a$$b"]
    assert "/run/secrets/token" in json.dumps(model["services"]["db"]["configs"])


def test_an_env_file_replaces_the_one_in_the_project_directory(compose, tmp_path):
    (tmp_path / "deploy").mkdir()
    files = (str(write_compose(tmp_path / "deploy", {"db": {"image": "x:${TAG}", "volumes": ["./data:/data"]}})),)
    for name, word in {".env": "usual", "live.env": "live"}.items():
        (tmp_path / name).write_text(f"TAG={word}\nCOMPOSE_PROJECT_NAME={word}\n")
    for env_files, word in {(): "usual", (f"{tmp_path}/live.env",): "live"}.items():
        model = resolve_model(compose, CopySource(files, env_files=env_files, project_directory=str(tmp_path)))
        db = model["services"]["db"]
        assert (model["name"], db["image"], db["volumes"][0]["source"]) == (word, f"x:{word}", f"{tmp_path}/data")


def test_a_dollar_in_a_key_stays_single(compose, tmp_path):
    variables = {"log.Outer$Inner": "$$"}
    assert (
        resolve(compose, write_compose(tmp_path, {"db": {"image": "x", "environment": variables}}))["services"]["db"]["environment"]
        == variables
    )


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("pre_start", [{"command": "true", "image": "y"}]),
        ("isolation", "default"),
        ("blkio_config", {"weight": 20, "device_write_bps": [{"path": "/dev/x", "rate": "1mb"}]}),
        ("build", {"context": ".", "ulimits": {"core": 0}}),
        ("build", {"context": ".", "ssh": ["k=./key"]}),
    ],
)
def test_compose_reads_a_rare_setting_back_from_the_copy(key, value, tmp_path, monkeypatch):
    use_compose("current", monkeypatch)
    file = write_compose(tmp_path, {"db": {"image": "x", key: value}})
    model = resolve(Compose(), file)
    again = write_compose(tmp_path, name="again.json", **isolate_model(model, CopySource((str(file),)), "abc123").model)
    assert resolve(Compose(), again)["services"]["db"][key] == model["services"]["db"][key]


def test_an_empty_variable_gives_no_secret_or_config(tmp_path, monkeypatch):
    use_compose("current", monkeypatch)
    (tmp_path / ".env").write_text("EMPTY=\n")
    empty = {"pw": {"environment": "EMPTY"}}
    file = write_compose(tmp_path, {"db": {"image": "x", "secrets": ["pw"], "configs": ["pw"]}}, secrets=empty, configs=empty)
    db = resolve(Compose(), file)["services"]["db"]
    assert not db["secrets"] and not db["configs"]


def test_a_build_gets_its_secret_from_the_env_file(tmp_path, monkeypatch):
    use_compose("current", monkeypatch)
    (tmp_path / ".env").write_text("TOKEN='a$b'\n")
    file = write_compose(tmp_path, {"db": {"build": {"context": ".", "secrets": ["t"]}}}, secrets={"t": {"environment": "TOKEN"}})
    builder = MagicMock(**{"run.return_value.code": 0})
    ImageSupply(MagicMock(), builder, tmp_path, print).provide(resolve(Compose(), file), offline=False, reuse=False)
    assert builder.run.call_args.args[1:] == ({"TOKEN": "a$b"},)
    assert resolve(Compose(), tmp_path / "images.json")
