"""A project's secrets are found by where they came from, for a copy and for running containers."""

import io
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.clusters.docker.compose import origins, scratch
from splitbrain.harness.clusters.docker.compose.program import Compose, quote_last_words
from splitbrain.harness.clusters.docker.copies.project.passwords import register_file_secrets
from splitbrain.harness.clusters.docker.copies.project.resolve import resolve_model
from splitbrain.harness.clusters.docker.engine.engine import STARTED, run_labels
from splitbrain.harness.clusters.docker.engine.labels import CONFIG_FILES, ENV_FILES, PROJECT, WORKING_DIR
from splitbrain.harness.clusters.docker.facts import container_settings
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.cluster import Completed
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.secrets.masking import mask_output

FILES = {
    "compose.yaml": """
include: [{path: part/compose.yaml, env_file: part/chosen.env}]
x-files: &files [app.env]
services:
  app: {env_file: *files, extends: {file: base/base.yaml, service: base}, secrets: [{source: a, target: /keys/a}]}
""",
    "part/compose.yaml": "services: {db: {env_file: [{path: db.env}], environment: {ID: Public7Hq2Lx9}}}",
    "base/base.yaml": "services: {base: {env_file: base.env}}",
    ".env": "\ufeffexport A='Dot7Hq2Lx9'\r\n",
    "ci.env": "B=Option7Hq2Lx9 # a comment",
    "app.env": 'C="first\nApp7Hq2Lx9"',
    "part/chosen.env": "D=Chosen7Hq2Lx9",
    "part/db.env": "E=Part7Hq2Lx9",
    "base/base.env": "F=Base7Hq2Lx9",
}
IN_FILES = "Dot7Hq2Lx9 Option7Hq2Lx9 App7Hq2Lx9 Chosen7Hq2Lx9 Part7Hq2Lx9 Base7Hq2Lx9"


@pytest.fixture
def project(tmp_path, monkeypatch):
    """A project on a machine without Compose."""
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text, encoding="utf-8")
    monkeypatch.setattr(origins, "Compose", MagicMock(side_effect=SetupError("it is not installed")))
    return tmp_path


def attach(monkeypatch, folder, variables, files, more_labels=()):
    labels = {PROJECT: "shop", WORKING_DIR: str(folder), CONFIG_FILES: str(folder / "compose.yaml"), ENV_FILES: str(folder / "ci.env")}
    labels.update(more_labels)
    engine = MagicMock()
    engine.api.inspect_container.return_value = {
        "Id": str(folder),
        "Image": "sha256:1",
        "State": {},
        "Args": ["--licence", "Argument7Hq2Lx9"],
        "Config": {"Labels": labels, "Env": variables, "Image": "shop:Tag7Hq2Lx9"},
    }
    engine.api.inspect_image.return_value = {"Config": {"Env": ["SUM=Image7Hq2Lx9"]}}

    def open_files(_engine, _container, wanted, _limit):
        return [(path, io.BytesIO(text.encode())) for path, text in files.items() if path.startswith(wanted)]

    monkeypatch.setattr(container_settings, "open_files", open_files)
    container_settings.register_container_secrets(engine, ["app"])


@pytest.mark.promise(name="masked")
def test_an_attached_project_has_its_private_values_masked(project, monkeypatch):
    variables = ["ID=Public7Hq2Lx9", "SUM=Image7Hq2Lx9", "TAG=Tag7Hq2Lx9", "OLD=Rotated7Hq2Lx9", "PAY_FILE=/run/secrets/pay"]
    files = {"/keys/a": "sesame", "/run/secrets/pay": "Pay7Hq2Lx9", "/run/secrets/b": "port 1\nlicence Lines7Hq2Lx9\n"}
    attach(monkeypatch, project, variables, files)
    assert set(mask_output(f"{IN_FILES} Rotated7Hq2Lx9 Argument7Hq2Lx9 sesame Pay7Hq2Lx9 Lines7Hq2Lx9").split()) == {"***"}
    assert "***" not in mask_output("Public7Hq2Lx9 Image7Hq2Lx9 Tag7Hq2Lx9 port 1")


def test_a_project_whose_files_are_elsewhere_has_its_values_masked(project, monkeypatch):
    attach(monkeypatch, project / "gone", ["PAY=Pay7Hq2Lx9", "SUM=Image7Hq2Lx9", "FSYNC=everysec"], {"/run/secrets/a": "File7Hq2Lx9"})
    assert mask_output("Pay7Hq2Lx9 File7Hq2Lx9 Image7Hq2Lx9 everysec") == "*** *** Image7Hq2Lx9 everysec"


@pytest.mark.parametrize(("is_kept", "stored"), [(True, "***"), (False, "Public7Hq2Lx9")])
def test_the_file_of_a_kept_copy_makes_nothing_public(project, monkeypatch, is_kept, stored):
    labels = run_labels("abc123", 0, "node") | ({STARTED: "earlier"} if is_kept else {})
    attach(monkeypatch, project, ["ID=Public7Hq2Lx9"], {}, labels)
    assert mask_output("Public7Hq2Lx9") == stored


@pytest.mark.promise(name="masked")
def test_a_copy_has_its_private_values_masked(project):
    service = {"image": "shop:Tag7Hq2Lx9", "environment": {"ID": "Public7Hq2Lx9", "TAG": "Tag7Hq2Lx9", "SHELL": "Shell7Hq2Lx9"}}
    model = {"services": {"app": service}, "secrets": {"build": {"environment": "X", "content": "Build7Hq2Lx9"}}}
    register_file_secrets(model, CopySource((str(project / "compose.yaml"),), env_files=(str(project / ".env"), str(project / "ci.env"))))
    assert set(mask_output(f"{IN_FILES} Shell7Hq2Lx9 Build7Hq2Lx9").split()) == {"***"}
    assert "***" not in mask_output("Public7Hq2Lx9 Tag7Hq2Lx9")


@pytest.mark.parametrize("is_attached", [False, True])
@pytest.mark.parametrize(("compose_name", "env_name"), [("compose.yaml", "stage-east-blue.env"), ("stage-east-blue.yaml", "ci.env")])
def test_a_file_that_is_named_after_a_value_stays_readable_for_a_replay(project, monkeypatch, is_attached, compose_name, env_name):
    compose_file, env_file = str(project / compose_name), str(project / env_name)
    (project / env_name).write_text("STAGE=stage-east-blue\nA=Dot7Hq2Lx9")
    if is_attached:
        attach(monkeypatch, project, [], {}, {CONFIG_FILES: compose_file, ENV_FILES: env_file})
    else:
        register_file_secrets({"services": {}}, CopySource((compose_file,), env_files=(env_file,)))
    assert mask_output(f"{compose_name} {env_name} Dot7Hq2Lx9") == f"{compose_name} {env_name} ***"


def test_files_that_refer_to_themselves_are_read_once(project):
    (project / "compose.yaml").write_text("include: [compose.yaml]\nx-loop: &loop [*loop, word]\n? [a, b]\n: c")
    assert "word" in origins.read_origins([str(project / "compose.yaml")], [], str(project)).public


@pytest.mark.parametrize("problem", ['unterminated quoted value "{}', 'unexpected character "!" in variable name "{}"'])
def test_a_line_that_compose_rejects_is_not_quoted(problem):
    quoted = quote_last_words(Completed(1, "", f"failed to read a.env: line 3: {problem.format('made!up')}"))
    assert "a.env: line 3" in quoted and "made" not in quoted


def test_compose_is_asked_in_a_folder_that_its_snap_can_read(project, monkeypatch):
    def run(options, folder):
        assert options[0].startswith(f"--file={project}/part/")
        return Completed(0, "services: {file0: {environment: {A: read}}}", "")

    monkeypatch.setattr(scratch, "choose_scratch_folder", lambda: project / "part")
    monkeypatch.setattr(origins, "Compose", lambda: MagicMock(run=run))
    assert origins.describe_env_files([str(project / ".env")])[1].variables == {"A": "read"}


@pytest.mark.external
def test_compose_reads_the_syntax_of_env_files(tmp_path):
    (tmp_path / "compose.yaml").write_text("services: {app: {image: none}}")
    lines = ["\ufeffexport A='made up # in quotes'", "B=made up before remark # remark", 'C="made up \\"first\\" line', 'and the next one"']
    (tmp_path / ".env").write_text("\r\n".join([*lines, "D=up", 'E="made ${D} with reference"', "LEVEL=warning", ""]), encoding="utf-8")
    resolve_model(Compose(), CopySource((str(tmp_path / "compose.yaml"),)))
    values = ["made up # in quotes", "made up before remark", 'made up "first" line', "and the next one", "made up with reference"]
    assert [mask_output(value) for value in [*values, "warning"]] == [*["***"] * len(values), "warning"]
