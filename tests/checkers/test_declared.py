"""The checkers' declarations: their names for `--as`, how their histories are recognised, and which runs they check."""

import subprocess
import sys

import pytest

from splitbrain.harness.check.interface.protocol import known_models
from splitbrain.harness.core.settings.registry import collect_declarations, list_registered


@pytest.mark.costly
def test_reading_declarations_imports_no_checker_or_large_library():
    asked = """
import sys
from splitbrain.harness.check.interface.protocol import known_models
assert len(known_models()) > 30
large = {"numpy", "numba", "networkx", "asyncio"}
print([name for name in sys.modules if name in large or (".checkers." in name and name.endswith(".checker"))])
"""
    assert subprocess.run([sys.executable, "-c", asked], capture_output=True, text=True).stdout == "[]\n"


def test_every_model_uses_registered_checkers():
    for name, model in known_models().items():
        assert {spec.name for spec in (*model.checkers, *model.of_sessions)} <= set(list_registered("checkers")), name
        assert model.own <= model.words or not model.words, f"{name}: a word of its own that its histories may not have"
    assert sum(model.takes_models for model in known_models().values()) == 1


def test_distinguishing_operation_names_are_unique_across_models():
    own = [word for model in known_models().values() for word in model.own]
    assert len(own) == len(set(own))


def test_run_checkers_are_those_that_declare_runs():
    loaded = {name for name, runs in collect_declarations("checkers", "RUNS").items() if "load" in runs}
    directed = {name for name, runs in collect_declarations("checkers", "RUNS").items() if "directed" in runs}
    assert loaded & directed == {"coverage", "exceptions", "unexpected-exit"}
    assert loaded - directed == {"availability", "not-recovered", "replicas-differ"}
