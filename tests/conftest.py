"""The fixtures of all tests, and the plugin that selects a tier (see docs/development/ci.md).

Tests marked `cluster` or `docker` measure time, use ports and look for leftovers, so they run one after the other in one process. Tests
that only compute run in parallel with them, grouped by file so that a file's fixtures are set up once.
"""

import atexit
import contextlib
import functools
import gc
import os
import shutil
import tempfile

import pytest

from tests.ci.inline_checkers import check_inline
from tests.ci.plugin import pytest_addoption, pytest_configure
from tests.ci.sampling import take_all, take_share
from tests.ci.tiers import Tier, is_cluster

__all__ = ["pytest_addoption", "pytest_configure"]

# A failed assertion in a support module shows its values, as one in a test does.
pytest.register_assert_rewrite("testkit", "tests.checkers", "tests.harness", "tests.nemeses", "tests.targets")

# The record of a user's own runs: tests must not add to the real one.
os.environ["XDG_STATE_HOME"] = _state = tempfile.mkdtemp(prefix="splitbrain-state-")
atexit.register(shutil.rmtree, _state, ignore_errors=True)
# A test of array code must not pass on the plain path because a kernel was missing.
os.environ["SPLITBRAIN_KERNELS"] = "compile"


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Keep the collected tests from the garbage collector. They are nearly a million objects, and one search of them takes a second."""
    gc.set_threshold(100_000, 50, 1000)  # as in the command
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.unfreeze = lambda: None  # a run calls it after its load


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    """Prepare a test without a cluster. Fixtures would take longer than most tests, and would not cover those of a module."""
    if is_cluster(item):
        return (yield)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SPLITBRAIN_SLOWDOWN", "1")  # time limits do not grow with the load, so messages that quote one are stable
        if not item.get_closest_marker("forks"):
            check_inline(patch)
        return (yield)


@pytest.fixture
def every_fault_allowed(monkeypatch):
    """Let the commands of a test that is not about consent behave as if --allow-faults named every fault."""
    from tests.harness.prepared import EVERY_FAULT

    for command in ("run", "search", "shrink"):
        monkeypatch.setattr(f"splitbrain.harness.cli.commands.{command}_command.read_allowed_faults", lambda *_: EVERY_FAULT)


def pytest_runtest_setup(item):
    """Provide the base image before any fixture builds on it. Without a registry, a test would else depend on an earlier one."""
    if item.get_closest_marker("docker"):
        _provide_base_image()


@functools.cache
def _provide_base_image():
    from splitbrain.harness.clusters.docker.engine import images
    from splitbrain.harness.clusters.docker.engine.engine import Engine
    from testkit.harness.docker_clusters import docker_unavailable_reason

    if not docker_unavailable_reason():
        with contextlib.closing(Engine()) as engine:
            images._ensure_base(engine, images.BASE, print)


@pytest.fixture(autouse=True)
def _forget_secrets(monkeypatch):  # so a test's patches also last until its other fixtures have ended
    """Forget the secrets that a test has registered. A password such as `x` would be masked in all later tests of its process."""
    from splitbrain.harness.core.secrets.masking import clear_secrets, get_registered_secrets, register_secrets

    earlier = get_registered_secrets()  # those of fixtures with a wider scope
    yield
    clear_secrets()
    register_secrets(earlier)


@pytest.fixture(params=[pytest.param(take_share, id="share"), pytest.param(take_all, id="all", marks=pytest.mark.costly)])
def sample(request):
    """Runs a random test twice: `sample(count)` is a tenth of the count in the quick tier, and all of it in CI."""
    return request.param


@pytest.fixture(scope="session")
def ordinary_user():
    """Runs commands without root, on the newest Python with Splitbrain installed."""
    from testkit.ordinary_user import install_for_ordinary_user

    with install_for_ordinary_user() as user:
        yield user


def _choose_lab_scope(fixture_name, config):
    """In CI, stop the lab after its file, so that it does not slow down the tests that follow."""
    return "module" if config.option.tier is Tier.CI else "session"


@pytest.fixture(scope=_choose_lab_scope)
def running_lab():
    from testkit.kubernetes.lab import find_obstacle, use_lab

    if obstacle := find_obstacle():
        pytest.skip(obstacle)
    with use_lab() as lab:
        yield lab


@pytest.fixture(scope="module")
def kubernetes_lab(running_lab):
    """The Kubernetes lab, with its kubectl and kubeconfig in the environment. It is started unless `./dev lab up` has done that."""
    with pytest.MonkeyPatch.context() as patch:
        for name, value in running_lab.environment.items():
            patch.setenv(name, value)
        yield running_lab
