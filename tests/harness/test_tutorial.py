"""The tutorial works for a user who has only the wheel: all its files and commands, with the verdicts that it promises."""

import shutil
import subprocess
from pathlib import Path

import pytest

from testkit.harness.pages import script, steps, wrong
from tests.harness.wheel import TOP, others, wheel

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


@pytest.mark.slow
@pytest.mark.long
def test_the_tutorial_works_as_it_says(tmp_path):
    wanted = [*steps("tutorial.md")]
    folder = tmp_path / "guests"
    folder.mkdir()
    shutil.copy(wheel(), folder)
    done = subprocess.run(["sh"], input=script(wanted), cwd=folder, env=others(tmp_path), capture_output=True, text=True, timeout=500)
    assert not wrong(wanted, done.stdout), done.stderr


def test_its_files_are_those_of_the_example():
    saved = {step.name: step.text for step in steps("tutorial.md") if step.name}
    example = TOP / "examples" / "guests"
    for name in ("guests.py", "target.py", ".github/workflows/test.yml"):
        assert saved[name] == Path(example / name).read_text(), name
