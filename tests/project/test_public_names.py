"""The list of public names in `splitbrain/__init__.py` agrees with the code, so that nothing becomes public or vanishes unnoticed."""

import ast
import re

import pytest

import splitbrain
from tools.public_members import find_members, parse_module


@pytest.mark.parametrize("name", splitbrain.__all__)
def test_each_member_is_listed_once_as_public_or_internal(name):
    export = splitbrain._EXPORTS[name]
    listed = [*export.members.split(), *export.internal.split()]
    assert sorted(listed) == sorted(find_members(getattr(splitbrain, name))), f"update {name} in _EXPORTS, in splitbrain/__init__.py"


def test_type_checkers_see_the_same_names_from_the_same_modules():
    (block,) = [node for node in parse_module("splitbrain").body if isinstance(node, ast.If)]
    imported = {alias.asname: f"{node.module}.{alias.name}" for node in block.body for alias in node.names}
    exports = splitbrain._EXPORTS.items()
    assert imported == {name: each.module if name in splitbrain._MODULES else f"{each.module}.{name}" for name, each in exports}


def test_the_overview_has_every_name():
    assert set(splitbrain.__all__) <= set(re.findall(r"\w+", splitbrain.__doc__))


def test_fields_methods_and_attributes_are_found_but_not_those_of_an_exported_base():
    assert {"name", "ready", "opt"} <= set(find_members(splitbrain.Target))
    assert "way_out" in find_members(splitbrain.UsageError)  # from a base that is not exported
    assert issubclass(splitbrain.Holds, splitbrain.StatusInvariant)
    assert set(find_members(splitbrain.StatusInvariant)).isdisjoint(find_members(splitbrain.Holds))
