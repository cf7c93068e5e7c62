"""Scenarios play on a running application only if the user accepts what it may send afterwards."""

import shlex
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

import splitbrain as sb
from splitbrain.harness.cli.commands import run_command, scenario_command
from splitbrain.harness.cli.main import main
from splitbrain.harness.clusters.docker.attached import attach
from splitbrain.harness.clusters.docker.engine import engine
from splitbrain.harness.clusters.docker.engine.labels import CONFIG_FILES, ENV_FILES, WORKING_DIR
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.run.preparation import real_effects

PODS = "--context dev --namespace shop"


@pytest.fixture
def started(tmp_path, monkeypatch):
    """Script a running project that was started from two files. Return the list of the plans whose runs have begun."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("GITHUB_ACTIONS", raising=False)
    Path("signup.toml").write_text('service = "api:8000"\n[signup]\ndo.register = "POST /users/{unique}"')
    for name in ("compose.yaml", "my ci.yaml", "ci.env"):
        Path(name).touch()
    labels = {WORKING_DIR: str(tmp_path), CONFIG_FILES: "compose.yaml,my ci.yaml", ENV_FILES: "ci.env"}
    docker = MagicMock()
    docker.api.inspect_container.return_value = {"Config": {"Labels": labels}}
    monkeypatch.setattr(engine, "Engine", lambda: docker)
    monkeypatch.setattr(attach, "select_containers", lambda *_: SimpleNamespace(nodes=[SimpleNamespace(label="shop-api-1")]))
    plans = []
    monkeypatch.setattr(scenario_command, "provide_copy", lambda plan, is_application: plans.append(plan) or nullcontext(plan))
    monkeypatch.setattr(run_command, "report_run", lambda *_: 0)
    return plans


def run(line):
    return main(["run", "signup.toml", *line.split()])


@pytest.mark.parametrize("where", ["--compose shop", "--containers shop-api-1", "--label app=shop", PODS])
@pytest.mark.promise(name="no-real-mail")
def test_a_running_application_needs_its_own_consent(started, capsys, where):
    assert run(where) == 254 and not started
    assert "--yes-outside" in capsys.readouterr().err
    assert run(f"{where} --yes") == 254 and not started
    assert run(f"{where} --allow-faults kill") == 254 and not started
    assert run(f"{where} --yes-outside --allow-faults kill") == 0 and started[0].is_borrowed


@pytest.mark.promise(name="faults-asked")
def test_a_script_must_also_allow_the_crashes(started, capsys):
    assert run("--compose shop --yes --yes-outside") == 254 and not started
    commands = [shlex.split(line)[1:] for line in capsys.readouterr().err.splitlines() if line.startswith("  splitbrain ")]
    assert [main(command) for command in commands] == [0, 0] and [plan.is_borrowed for plan in started] == [False, True]


def test_the_refusal_has_the_command_for_a_copy_which_needs_no_consent(started, capsys):
    run("--compose shop --trial signup")
    _, *words = shlex.split(capsys.readouterr().err.split("`")[1])
    assert main(words) == 0 and words[-2:] == ["--trial", "signup"]
    [plan] = started
    assert [Path(file).name for file in (*plan.compose_files, *plan.env_file)] == ["compose.yaml", "my ci.yaml", "ci.env"]
    assert not plan.is_borrowed


def test_a_user_at_a_terminal_can_agree(started, monkeypatch):
    monkeypatch.setattr(real_effects, "is_agreed", lambda _: True)
    assert run("--compose shop") == 0 and started


@pytest.mark.parametrize("where", [{"compose": "shop"}, {"context": "dev", "namespace": "shop"}])
def test_scenarios_from_python_need_it_too(started, where):
    with pytest.raises(UsageError, match="real mail"):
        sb.run_scenarios(sb.Scenario("signup", do={"register": "POST /users"}), service="api:8000", **where)
