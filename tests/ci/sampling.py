"""Gives the quick tier a share of a random test's seeds, and CI all of them (see docs/development/ci.md).

A test that loops over its seeds takes the fixture `sample` of tests/conftest.py. One that has a case for each seed uses `list_seeds`.
"""

from __future__ import annotations

import math
from collections.abc import Iterable

import pytest

SEEDS_PER_QUICK_SEED = 10


def take_share(count: int, quick: int | None = None) -> int:
    """Return the quick tier's part of a count: a tenth, rounded up, unless `quick` gives it."""
    return math.ceil(count / SEEDS_PER_QUICK_SEED) if quick is None else quick


def take_all(count: int, quick: int | None = None) -> int:
    """Return CI's part of a count."""
    return count


def list_seeds(seeds: Iterable[int], quick: int | None = None) -> list[object]:
    """Return the seeds as parameters, of which only the first share is in the quick tier."""
    listed = list(seeds)
    share = take_share(len(listed), quick)
    return [*listed[:share], *(pytest.param(seed, marks=pytest.mark.costly) for seed in listed[share:])]
