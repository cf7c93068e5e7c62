"""The checkers' declarations: their names for `--as`, how their histories are recognised, and which runs they check."""

import subprocess
import sys

from splitbrain.harness.checker import known_models
from splitbrain.harness.registry import declared, names


def test_reading_what_they_say_loads_no_checker_and_no_large_library():
    asked = """
import sys
from splitbrain.harness.checker import known_models
assert len(known_models()) > 30
large = {"numpy", "numba", "networkx", "asyncio"}
print([name for name in sys.modules if name in large or (".checkers." in name and name.endswith(".checker"))])
"""
    assert subprocess.run([sys.executable, "-c", asked], capture_output=True, text=True).stdout == "[]\n"


def test_every_name_is_judged_by_registered_checkers():
    for name, model in known_models().items():
        assert {spec.name for spec in (*model.checkers, *model.of_sessions)} <= set(names("checkers")), name
        assert model.own <= model.words or not model.words, f"{name}: a word of its own that its histories may not have"
    assert sum(model.takes_models for model in known_models().values()) == 1


def test_no_two_models_have_a_word_of_their_own_in_common():
    own = [word for model in known_models().values() for word in model.own]
    assert len(own) == len(set(own))


def test_runs_are_judged_by_those_that_say_so():
    loaded = {name for name, runs in declared("checkers", "RUNS").items() if "load" in runs}
    assert loaded == {"coverage", "exceptions", "not-recovered", "unexpected-exit"}
    assert loaded - {name for name, runs in declared("checkers", "RUNS").items() if "directed" in runs} == {"not-recovered"}
