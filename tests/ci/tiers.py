"""Decides from a test's markers alone to which tier it belongs. Each tier includes those before it."""

from __future__ import annotations

import enum
from collections.abc import Set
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


def is_cluster(item: pytest.Item) -> bool:
    return bool(list_markers(item) & {"cluster", "docker", "kubernetes"})


def list_named_files(config: pytest.Config) -> set[Path]:
    """Return the files that the command line names, alone or with a test."""
    paths = (config.invocation_params.dir / str(argument).partition("::")[0] for argument in config.args)
    return {path.resolve() for path in paths if path.is_file()}
