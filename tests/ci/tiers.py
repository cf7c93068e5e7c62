"""Decides from a test's markers alone to which tier it belongs. Each tier includes those before it."""

from __future__ import annotations

import enum
from collections import Counter
from collections.abc import Iterable, Set
from pathlib import Path

import pytest


class Tier(enum.IntEnum):
    QUICK = 1
    CI = 2
    GATE = 3
    ALL = 4


def list_markers(item: pytest.Item) -> set[str]:
    return {marker.name for marker in item.iter_markers()}


def choose_tier(markers: Set[str]) -> Tier:
    """Return the first tier that includes a test with these markers."""
    if "smoke" in markers:
        return Tier.CI
    if "gate" in markers:
        return Tier.GATE
    if markers & {"docker", "kubernetes", "long"}:
        return Tier.ALL
    if "slow" in markers:
        return Tier.ALL if "cluster" in markers else Tier.GATE
    if markers & {"cluster", "costly", "external"}:
        return Tier.CI
    return Tier.QUICK


def mark_later_cases(items: Iterable[pytest.Item]) -> None:
    """Of each test with the marker `costly_after(N)`, mark all quick cases but the first N as costly."""
    seen: Counter[str] = Counter()
    for item in items:
        marker = item.get_closest_marker("costly_after")
        if marker is None or choose_tier(list_markers(item)) is not Tier.QUICK:
            continue
        test = item.nodeid.partition("[")[0]
        seen[test] += 1
        if seen[test] > marker.args[0]:
            item.add_marker(pytest.mark.costly)


def is_cluster(item: pytest.Item) -> bool:
    return bool(list_markers(item) & {"cluster", "docker", "kubernetes"})


def list_named_files(config: pytest.Config) -> set[Path]:
    """Return the files that the command line names, alone or with a test."""
    paths = (config.invocation_params.dir / str(argument).partition("::")[0] for argument in config.args)
    return {path.resolve() for path in paths if path.is_file()}
