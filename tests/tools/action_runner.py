"""Executes the shell steps of the GitHub Action as its runner would."""

import os
import re
import subprocess
import sys
from pathlib import Path

import yaml

TOP = Path(__file__).parents[2]
ACTION = yaml.safe_load((TOP / "action.yml").read_text())
STEPS = {step.get("id"): step for step in ACTION["runs"]["steps"]}
EXPRESSION = re.compile(r"\$\{\{ (.*?) \}\}")


class Runner:
    """Executes steps of the action in a job's folders. `values` holds what expressions can refer to."""

    def __init__(self, folder, action_path=TOP, **inputs):
        self.folder, self.action_path = folder, action_path
        self.values = {f"inputs.{name}": inputs.get(name, each.get("default")) for name, each in ACTION["inputs"].items()}
        self.values |= dict.fromkeys(("steps.python.outputs.python-path", "steps.install.outputs.python"), sys.executable)
        for name in ("temp", "workspace"):
            (folder / name).mkdir()

    def fill(self, text):
        return EXPRESSION.sub(lambda match: self.values[match[1]], text)

    def start(self, name):
        step, env = STEPS[name], {"GITHUB_ACTIONS": "true", "GITHUB_ACTION_PATH": self.action_path, "RUNNER_TEMP": self.folder / "temp"}
        env |= {"GITHUB_OUTPUT": self.folder / f"{name}.output", "GITHUB_STEP_SUMMARY": self.folder / "summary"}
        env["GITHUB_OUTPUT"].touch()
        return subprocess.Popen(
            ["bash", "--noprofile", "--norc", "-eo", "pipefail", "-c", self.fill(step["run"])],
            cwd=self.folder / "workspace" / self.fill(step.get("working-directory", ".")),
            env={**os.environ, **env, **{variable: self.fill(value) for variable, value in step["env"].items()}},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def read_outputs(self, name):
        outputs = dict(line.split("=", 1) for line in (self.folder / f"{name}.output").read_text().splitlines())
        self.values |= {f"steps.{name}.outputs.{output}": value for output, value in outputs.items()}

    def run(self, name):
        """Return the step's exit code and log."""
        process = self.start(name)
        log = process.communicate()[0]
        assert "Traceback" not in log, log
        self.read_outputs(name)
        return process.returncode, log

    def get_output(self, name):
        return self.fill(ACTION["outputs"][name]["value"])
