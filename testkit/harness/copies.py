"""What tests of disposable copies share: both versions of Compose, an image with Redis, and a list of everything on the Engine."""

import contextlib
import functools
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from splitbrain.harness.clusters.docker.cleanup.marker import FOLDER_PREFIX
from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.clusters.docker.engine import images
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.install.recipes import conda_environment
from splitbrain.harness.core.protocols.recipe import Recipe
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target
from testkit.programs import require_program

COMPOSE_VERSIONS = ("current", "legacy")
REDIS = ["redis-server", "--dir", "/data", "--appendonly", "yes", "--appendfsync", "always", "--protected-mode", "no"]


def use_compose(version, monkeypatch):
    """Make `docker-compose` mean conda-forge's current Compose, or Debian's 1.29. Skip the test if that is not possible."""
    if version == "current":
        require_program("micromamba")
        folder = conda_environment(Recipe(conda=("docker-compose",)), False, print)
        monkeypatch.setenv("PATH", str(folder / "bin"), prepend=os.pathsep)
    elif not _is_legacy(require_program("docker-compose")):
        pytest.skip("not installed: docker-compose 1")


@functools.cache
def _is_legacy(program):
    return subprocess.run([program, "version", "--short"], capture_output=True, text=True).stdout.startswith("1.")


@functools.cache
def prepare_image(name="redis", **options):
    """Return the tag of an image with a built-in target's server."""
    target = make_target(Plan(name, target_options=options))
    DockerCluster.prepare(target, False, print)
    return images.recipe_tag(target, target.recipe())


def write_compose(folder, services, name="compose.yaml", **sections):
    """Write a Compose file, and return its path."""
    path = folder / name
    path.write_text(json.dumps({"services": services, **sections}))
    return path


def run_splitbrain(folder, *words):
    """Run a command in this folder, and return the finished process."""
    done = subprocess.run([sys.executable, "-m", "splitbrain", *map(str, words)], cwd=folder, capture_output=True, text=True)
    print(done.stderr, done.stdout)
    assert "Traceback" not in done.stderr
    return done


def list_objects():
    """Return the names of all containers, volumes, networks, used loop devices and copies' folders."""
    with contextlib.closing(Engine()) as engine:
        names = {container["Names"][0] for container in engine.api.containers(all=True)}
        names |= {each["Name"] for each in (*(engine.api.volumes()["Volumes"] or ()), *engine.api.networks())}
    return names | set(map(str, (*Path("/sys/block").glob("loop*/loop"), *Path(tempfile.gettempdir()).glob(f"{FOLDER_PREFIX}*"))))


@contextlib.contextmanager
def assert_nothing_remains():
    """Fail if the block leaves anything on the Engine."""
    before = list_objects()
    yield
    assert not list_objects() - before
