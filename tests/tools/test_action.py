"""The GitHub Action. Its shell steps are executed as the runner would; `setup-python` and `upload-artifact` are not."""

import re
import shutil
import signal
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.harness.runs import SHORT_RUN_ARGS, wait_for_phase
from tests.tools.action_runner import ACTION, STEPS, TOP, Runner


def test_no_expression_is_pasted_into_a_script():
    assert [step["run"] for step in STEPS.values() if "${{" in step.get("run", "")] == []


def test_the_documented_workflow_uses_inputs_that_exist():
    (text,) = re.findall(r"```yaml\n(.*?)```", (TOP / "docs/guides/pytest-and-ci.md").read_text(), re.DOTALL)
    (job,) = yaml.safe_load(text)["jobs"].values()
    assert {"arguments"} <= job["steps"][-1]["with"].keys() <= ACTION["inputs"].keys()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("step", "inputs", "message"),
    [
        ("test", {"arguments": " "}, "`arguments` is empty"),
        ("test", {"arguments": "etcd -o 'a"}, "no closing quotation"),
        ("test", {"arguments": "etcd --help"}, "without running a test"),
        ("test", {"arguments": "etcd --store=x"}, "sets --store itself"),
        ("test", {"arguments": "'$(touch mark)`touch mark`; touch mark'"}, "unknown target '$(touch mark)`touch mark`; touch mark'"),
        ("install", {"extras": "s3, ];touch${IFS}mark"}, "unknown extra '];touch${IFS}mark'"),
    ],
)
def test_bad_input_is_refused_and_stays_text(tmp_path, step, inputs, message):
    runner = Runner(tmp_path, **inputs)
    code, log = runner.run(step)
    assert code == 254 and message in log and "\nhint: " in log
    assert list(tmp_path.rglob("mark")) == []
    assert step == "install" or runner.get_output("verdict") == "ERROR"


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.timing
def test_the_action_installs_splitbrain_fails_on_a_finding_and_keeps_the_report(tmp_path):
    (checkout := tmp_path / "action").mkdir()
    for name in ("splitbrain", "harness", "checkers", "nemeses", "workloads", "targets", "specs", "tools"):
        shutil.copytree(TOP / name, checkout / name, symlinks=True, ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("pyproject.toml", "README.md", "LICENSE"):
        shutil.copy(TOP / name, checkout)
    arguments = f"quorum_store -o mode=lww -o r=1 -o 'w=1' \\\n--nemesis partition --interval 2\n{' '.join(SHORT_RUN_ARGS)}"
    runner = Runner(tmp_path, checkout, arguments=arguments, extras="s3")
    assert runner.run("install")[0] == 0
    subprocess.run([runner.values["steps.install.outputs.python"], "-I", "-c", "import redis"], check=True)
    code, log = runner.run("test")
    assert (code, runner.get_output("verdict")) == (1, "INVALID"), log
    assert "::error title=Splitbrain::" in log and "INVALID" in (tmp_path / "summary").read_text()
    (run_folder,) = Path(runner.fill(STEPS[None]["with"]["path"])).iterdir()
    assert (run_folder / "report.html").is_file() and list((tmp_path / "workspace").iterdir()) == []


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.timing
def test_a_cancelled_job_heals_and_keeps_what_was_recorded(tmp_path):
    runner = Runner(tmp_path, arguments="quorum_store --nemesis partition --healthy 1 --time-limit 300")
    with runner.start("test") as process:
        try:
            process.stdout.readline()  # the run has a folder
            runner.read_outputs("test")
            run_folder = wait_for_phase(runner.get_output("folder"), "fault")
        finally:
            process.send_signal(signal.SIGTERM)
            process.communicate(timeout=120)
    assert process.returncode == 130 and (run_folder / "results.json").is_file()
