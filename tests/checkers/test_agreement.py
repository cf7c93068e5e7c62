"""Independent checkers of the same question agree, and stronger models imply weaker ones."""

import pytest

from testkit.checkers.agreement import PAIRS, agree, implied


@pytest.mark.parametrize("unique", [True, False])
@pytest.mark.parametrize("name", PAIRS)
def test_two_checkers_agree(name, unique):
    agree(PAIRS[name], unique, range(250))


@pytest.mark.parametrize("unique", [True, False])
def test_what_is_strong_implies_what_is_weak(unique):
    implied(unique, range(80))
