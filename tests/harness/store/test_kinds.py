"""The functions that a kind of run names exist, and take what the layers below them pass. No type checker sees those calls."""

import inspect
import pkgutil

import pytest

from splitbrain.harness.store.kinds import CRASH_SWEEP, FEATURE_KINDS


def list_parameters(name):
    return list(inspect.signature(pkgutil.resolve_name(name)).parameters)


@pytest.mark.parametrize("kind", FEATURE_KINDS, ids=lambda kind: kind.checker)
def test_a_kind_names_its_check_and_its_outline(kind):
    assert list_parameters(kind.check) == ["folder", "check"]
    assert list_parameters(kind.outline) == ["results"]


def test_a_sweep_names_its_conductor():
    assert inspect.iscoroutinefunction(pkgutil.resolve_name(CRASH_SWEEP.conductor))
    assert list_parameters(CRASH_SWEEP.conductor) == ["setup", "running", "events", "folder", "run_id", "stop"]
