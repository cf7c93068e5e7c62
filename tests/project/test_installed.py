"""The installed package has one import name, and coexists with any folders of a project."""

import subprocess
import sys
import sysconfig
import zipfile

import pytest

from tests.harness.wheel import TOP, build_wheel

pytestmark = pytest.mark.external

# Run with -S, so that the checkout's editable installation is hidden and only the environment's other packages are added.
START = """
import site, sys
site.addsitedir({installed!r})
sys.path.append({others!r})
"""


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    """Return a folder with the wheel unpacked, as pip would install it."""
    folder = tmp_path_factory.mktemp("installed")
    with zipfile.ZipFile(build_wheel()) as packed:
        packed.extractall(folder / "site")
    return folder / "site"


def run_program(installed, folder, program):
    start = START.format(installed=str(installed), others=sysconfig.get_path("purelib"))
    command = [sys.executable, "-S", "-c", f"{start}\nsys.path.insert(0, '')\n{program}"]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=60)


def test_wheel_installs_one_top_level_package(installed):
    assert sorted(path.suffix or path.name for path in installed.iterdir()) == [".dist-info", "splitbrain"]  # and no .pth file
    assert (installed / "splitbrain" / "py.typed").is_file()  # users' type checkers read our annotations


def test_wheel_contains_exactly_the_tracked_files(installed):
    tracked = subprocess.run(["git", "ls-files"], cwd=TOP, capture_output=True, text=True).stdout.split()
    packed = {str(path.relative_to(installed / "splitbrain")) for path in (installed / "splitbrain").rglob("*") if path.is_file()}
    assert tracked and not packed - {name.removeprefix("splitbrain/") for name in tracked}
    shipped = {name for name in tracked if name.partition("/")[0] in ("harness", "checkers", "nemeses", "workloads", "targets", "specs")}
    assert shipped - packed <= {"harness/py.typed"}


def test_a_project_may_have_folders_of_any_name(installed, tmp_path):
    for name in ("harness", "targets", "workloads", "checkers", "nemeses", "specs"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "own.py").write_text(f"NAME = '{name}'\n")
    (tmp_path / "harness" / "__init__.py").touch()
    (tmp_path / "h.jsonl").write_text(
        '{"process":0,"type":"invoke","f":"write","value":1}\n{"process":0,"type":"ok","f":"write","value":1}\n'
        '{"process":1,"type":"invoke","f":"read","value":null}\n{"process":1,"type":"ok","f":"read","value":1}\n'
    )
    program = """
import harness.own, targets.own
from splitbrain.__main__ import guarded
assert (harness.own.NAME, targets.own.NAME) == ("harness", "targets")
sys.exit(guarded(["check", "h.jsonl"]))
"""
    done = run_program(installed, tmp_path, program)
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout.startswith("VALID")


def test_a_format_from_a_file_reads_a_log(installed, tmp_path):
    extend = TOP / "examples" / "extend"
    program = f"""
from splitbrain.__main__ import guarded
sys.exit(guarded(["check", {str(extend / "client.log")!r}, "--format", {str(extend / "client_log.py")!r}]))
"""
    done = run_program(installed, tmp_path, program)
    assert (done.returncode, done.stderr) == (1, "")
    assert "process 2 read 5" in done.stdout
