"""The release files: their metadata, and that the source distribution builds the same wheel as the checkout."""

import email
import subprocess
import sys
import tarfile
import tomllib
import zipfile
from pathlib import Path
from shutil import copy2

import pytest

pytestmark = pytest.mark.slow
TOP = Path(__file__).parents[2]
VERSION = tomllib.loads((TOP / "pyproject.toml").read_text())["project"]["version"]


def build(source, kind, folder):
    """Build a "wheel" or an "sdist" with this environment's setuptools, and return its path."""
    command = [sys.executable, "-P", "-m", "build", "--no-isolation", f"--{kind}", "--outdir", folder, source]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0 and "SetuptoolsDeprecationWarning" not in done.stdout + done.stderr, done.stdout + done.stderr
    (path,) = folder.iterdir()
    return path


def read_wheel(path):
    """Return each file's permissions and content."""
    with zipfile.ZipFile(path) as wheel:
        return {entry.filename: (entry.external_attr, wheel.read(entry)) for entry in wheel.infolist()}


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    """Return the sdist and the wheel. They are built from a copy of the checkout, since other tests build in the original."""
    folder = tmp_path_factory.mktemp("release")
    names = subprocess.run(["git", "ls-files", "-z"], cwd=TOP, capture_output=True, text=True, check=True).stdout.split("\0")
    for name in names:
        if name and (TOP / name).exists():
            (folder / "checkout" / name).parent.mkdir(parents=True, exist_ok=True)
            copy2(TOP / name, folder / "checkout" / name, follow_symlinks=False)
    wheel = build(folder / "checkout", "wheel", folder / "wheel")
    return build(folder / "checkout", "sdist", folder / "sdist"), wheel


def test_the_sdist_builds_the_same_wheel_as_the_checkout(release, tmp_path):
    sdist, wheel = release
    with tarfile.open(sdist) as archive:
        assert [entry.name for entry in archive if not (entry.isfile() or entry.isdir())] == []
    subprocess.run(["tar", "xzf", sdist], cwd=tmp_path, check=True)
    rebuilt = build(tmp_path / f"splitbrain-{VERSION}", "wheel", tmp_path / "wheel")
    expected, actual = read_wheel(wheel), read_wheel(rebuilt)
    assert rebuilt.name == wheel.name and sorted(actual) == sorted(expected)
    assert [name for name in expected if actual[name] != expected[name]] == []
    assert "splitbrain/harness/core/op.py" in actual


def test_twine_accepts_both_files(release):
    done = subprocess.run([sys.executable, "-P", "-m", "twine", "check", "--strict", *release], capture_output=True, text=True)
    assert done.returncode == 0 and done.stdout.count("PASSED") == 2, done.stdout + done.stderr


def test_the_wheel_has_its_metadata_and_licence(release):
    files, info = read_wheel(release[1]), f"splitbrain-{VERSION}.dist-info"
    metadata = email.message_from_bytes(files[f"{info}/METADATA"][1])
    assert (metadata["Version"], metadata["License-Expression"]) == (VERSION, "Apache-2.0")
    assert "distributed systems" in metadata["Summary"] and "linearizability" in metadata["Keywords"]
    assert "Operating System :: POSIX :: Linux" in metadata.get_all("Classifier")
    assert files[f"{info}/licenses/LICENSE"][1] == (TOP / "LICENSE").read_bytes()
