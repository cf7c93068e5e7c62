"""Splitbrain in other environments: other Pythons and installers, no /proc, an old pytest, a checkout without links, a killed command."""

import ast
import asyncio
import io
import os
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import tomllib
from importlib.metadata import packages_distributions
from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.harness.check.jobs import budget
from splitbrain.harness.clusters.local import service_process
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.experiments.machines import WorkerResult, _unpack_result
from tests.harness.runs import build_command, find_marked_pids, splitbrain, wait_until_false

TOP = Path(__file__).parents[2]
SOURCE_FOLDERS = ("harness", "checkers", "nemeses", "workloads", "targets", "specs")
PROJECT = tomllib.loads((TOP / "pyproject.toml").read_text())["project"]
HISTORY = '{"process":3,"type":"invoke","f":"add","value":8}\n{"process":3,"type":"ok","f":"add","value":8}\n'
HISTORY += '{"process":4,"type":"invoke","f":"read"}\n{"process":4,"type":"ok","f":"read","value":[8]}\n'


@pytest.mark.parametrize("in_kernel", [True, False])
def test_service_exit_is_detected_without_pidfd_open(tmp_path, monkeypatch, in_kernel):
    monkeypatch.delattr(os, "pidfd_open", raising=False)
    if not in_kernel:
        monkeypatch.setattr(service_process, "libc", SimpleNamespace(syscall=lambda *_: -1, prctl=lambda *_: -1), raising=False)
    codes = []

    async def watch():
        process = service_process.ServiceProcess(["/bin/sh", "-c", "exit 7"], {}, str(tmp_path), "", tmp_path / "log", codes.append)
        await process.exited.wait()
        process.close()

    asyncio.run(watch())
    assert codes == [7]


NO_PROC = """
import resource, sys
def hide(event, arguments):
    if event in ("open", "os.listdir", "os.scandir") and str(arguments[0]).startswith(("/proc", "/sys")):
        raise FileNotFoundError(2, "No such file or directory")
sys.addaudithook(hide)
"""
NO_LIMITS = "import resource\ndef refuse(*_): raise ValueError('not allowed')\nresource.setrlimit = refuse\n"


@pytest.mark.slow
@pytest.mark.parametrize("files", [1, 9])
@pytest.mark.parametrize("system", [NO_PROC, NO_LIMITS], ids=["no /proc", "no limits"])
def test_a_check_works_where_memory_cannot_be_limited(tmp_path, system, files):
    (tmp_path / "sitecustomize.py").write_text(system)
    paths = [tmp_path / f"{number}.jsonl" for number in range(files)]
    for path in paths:
        path.write_text(HISTORY)
    done = splitbrain("check", *paths, env={"PYTHONPATH": str(tmp_path)})
    assert done.returncode == 0, done.stdout


def test_error_in_checker_process_setup_is_reported(monkeypatch):
    monkeypatch.setattr(budget, "_compute_data_limit", lambda memory_mb: 1 / 0)
    assert "ZeroDivisionError" in budget.run_jobs([budget.Job("one", lambda: Verdict(True))], 60, 100)["one"].reason


ENDLESS = """
import pathlib
import splitbrain as sb

class Endless(sb.Invariant):
    name, anomalies = "endless", {}

    def broken(self, acts, context):
        pathlib.Path(__file__).with_name("begun").touch()
        sum(range(10**15))
"""


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_checker_process_exits_when_command_is_killed(tmp_path, number):
    (tmp_path / "endless.py").write_text(ENDLESS)
    (tmp_path / "h.jsonl").write_text(HISTORY)
    words, env = build_command("check", tmp_path / "h.jsonl", "--as", tmp_path / "endless.py"), {**os.environ, "MARK": str(tmp_path)}
    process = subprocess.Popen(words, env=env, preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL))
    try:
        assert wait_until_false(lambda: not (tmp_path / "begun").exists(), 60)
        process.send_signal(number)
        process.wait(60)
        assert wait_until_false(lambda: find_marked_pids(f"MARK={tmp_path}\0"), 10)
    finally:
        for pid in find_marked_pids(f"MARK={tmp_path}\0"):
            os.kill(pid, signal.SIGKILL)


OLD_PYTEST = """
import pytest
def hookimpl(function=None, hookwrapper=False, optionalhook=False, tryfirst=False, trylast=False, specname=None):
    return lambda function: function
pytest.hookimpl = hookimpl
del pytest.StashKey
import splitbrain.harness.testing.pytest_plugin
"""


def test_the_plugin_loads_with_the_interfaces_of_pluggy_1_0_and_pytest_6():
    subprocess.run([sys.executable, "-P", "-c", OLD_PYTEST], check=True)


def make_worker_result(*members):
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as tar:
        for name, kind in members:
            info = tarfile.TarInfo(name)
            info.type, info.size, info.linkname = kind, 2 * (kind == tarfile.REGTYPE), "../../elsewhere"
            tar.addfile(info, io.BytesIO(b"hi"))
    return WorkerResult(0, {"path": "far/run7"}, "", packed.getvalue())


def test_a_workers_run_is_unpacked_without_the_filters_of_python_3_11_4(tmp_path, monkeypatch):
    monkeypatch.setattr(tarfile.TarFile, "extractall", lambda self, path=".", members=None, *, numeric_owner=False: None)
    _unpack_result(make_worker_result(("run7/logs/n1.log", tarfile.REGTYPE), ("run7/link", tarfile.SYMTYPE)), tmp_path)
    assert (tmp_path / "run7/logs/n1.log").read_text() == "hi" and not (tmp_path / "run7/link").is_symlink()


@pytest.mark.parametrize("name", ["run7/../../outside", "other/file"])
def test_a_workers_file_outside_its_run_is_refused(tmp_path, name):
    with pytest.raises(SetupError, match="outside its folder"):
        _unpack_result(make_worker_result((name, tarfile.REGTYPE)), tmp_path / "store")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("hook", ["build_wheel", "build_editable", "build_sdist"])
def test_a_checkout_without_links_is_not_built(tmp_path, hook):
    (tmp_path / "splitbrain").mkdir()
    for name in ("pyproject.toml", "README.md", "splitbrain/__init__.py", "splitbrain/build_backend.py"):
        shutil.copy(TOP / name, tmp_path / name)
    for room in SOURCE_FOLDERS:
        (tmp_path / "splitbrain" / room).write_text(f"../{room}")
    build = f"import sys; sys.path.insert(0, 'splitbrain'); import build_backend; build_backend.{hook}('dist')"
    done = subprocess.run([sys.executable, "-P", "-c", build], cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode != 0 and "splitbrain/harness" in done.stderr and "core.symlinks=true" in done.stderr
    assert "Traceback" not in done.stderr


@pytest.mark.parametrize(
    ("file", "text", "hint"),
    [
        ("uv-receipt.toml", "", r"uv pip install --python \S+ absent_lib .*--with absent_lib in `uv tool install`"),
        ("pipx_metadata.json", "{}", "pipx inject splitbrain absent_lib"),
        ("pyvenv.cfg", "uv = 0.9.0", r"uv pip install --python \S+ absent_lib"),
        ("pyvenv.cfg", "home = /usr/bin", r"\S+ -m ensurepip && \S+ -m pip install absent_lib"),
    ],
)
def test_an_install_hint_fits_an_environment_without_pip(tmp_path, monkeypatch, file, text, hint):
    (tmp_path / "splitbrain").mkdir()
    (tmp_path / "splitbrain" / file).write_text(text)
    (tmp_path / "mine.py").write_text("import absent_lib\n")
    monkeypatch.setattr(sys, "prefix", str(tmp_path / "splitbrain"))
    monkeypatch.setitem(sys.modules, "pip", None)
    with pytest.raises(UsageError) as refused:
        find("targets", str(tmp_path / "mine.py"))
    assert re.match(hint, refused.value.way_out)


def list_sources():
    return [path for room in SOURCE_FOLDERS for path in (TOP / room).rglob("*.py")]


def test_no_hard_coded_pip_command_or_uvloop_install():
    found = [path.name for path in list_sources() if re.search(r"[\"`} ]pip (un)?install |uvloop\.install\(", path.read_text())]
    assert found == ["install.py"]


@pytest.mark.slow
def test_every_imported_package_is_declared():
    extras = [one for name, some in PROJECT["optional-dependencies"].items() if name != "dev" for one in some]
    declared = {re.match(r"[\w-]+", one)[0].lower() for one in (*PROJECT["dependencies"], *extras)}
    imported = set()
    for node in (node for path in list_sources() for node in ast.walk(ast.parse(path.read_text()))):
        if isinstance(node, ast.Import):
            imported |= {alias.name.partition(".")[0] for alias in node.names}
        elif isinstance(node, ast.ImportFrom) and not node.level:
            imported.add(node.module.partition(".")[0])
    ours = {"splitbrain", "splitbrain_agent", "pytest", "compression"}  # pytest loads the plugin; compression is Python 3.14's
    providers = packages_distributions()
    foreign = imported - sys.stdlib_module_names - ours
    assert [name for name in foreign if declared.isdisjoint(one.lower().replace("_", "-") for one in providers.get(name, [name]))] == []


def test_packages_whose_private_interfaces_are_used_have_an_upper_bound():
    assert ["<" in one for one in PROJECT["dependencies"] if one.startswith(("numba", "llvmlite"))] == [True, True]
