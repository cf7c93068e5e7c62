"""Refuses a Compose file that is too large or too deep, before Compose reads it. A few lines of aliases can stand for gigabytes."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass
from typing import BinaryIO

import yaml

from splitbrain.harness.clusters.docker.compose.origins import list_compose_files
from splitbrain.harness.core.errors import UsageError

MAX_DEPTH = 64
MAX_NODES = 200_000
MAX_MEGABYTES = 16
TOO_DEEP = f"is nested deeper than {MAX_DEPTH} levels"
PARSER = yaml.CBaseLoader if yaml.__with_libyaml__ else yaml.BaseLoader
ALIASES = "simplify it: look for an alias that stands for many others, and move large contents into files of their own"


@dataclass
class _Size:
    """The size of a YAML node with its aliases expanded."""

    nodes: int = 1
    characters: int = 0
    depth: int = 0

    def add(self, item: _Size) -> None:
        self.nodes += item.nodes
        self.characters += item.characters
        self.depth = max(self.depth, item.depth + 1)


def check_compose_files(files: Sequence[str], project_folder: str) -> None:
    """Raise UsageError if one of these files, or one that they include or extend, exceeds a limit. Other mistakes are left to Compose."""
    for file, _ in list_compose_files(files, project_folder):
        if os.path.isfile(file) and (excess := _find_excess(file)):
            raise UsageError(f"{os.path.relpath(file)} is over the limit for a Compose file: it {excess}", "nothing was started", ALIASES)


def _find_excess(file: str) -> str:
    try:
        if os.path.getsize(file) > MAX_MEGABYTES * 1_000_000:
            return f"is larger than {MAX_MEGABYTES} MB"
        with open(file, "rb") as stream:
            return _find_excess_in_yaml(stream)
    except (OSError, yaml.YAMLError) as error:
        return TOO_DEEP if "maximum nesting depth" in str(error) else ""  # libyaml looks ahead, and may reach its own limit first


def _find_excess_in_yaml(stream: BinaryIO) -> str:
    """Add up the sizes in one pass. Each anchor keeps its size, so nothing is expanded."""
    anchors: dict[str | None, _Size] = {}
    unfinished = [_Size()]  # the file, and the collections that are open
    for event in yaml.parse(stream, PARSER):
        match event:
            case yaml.CollectionStartEvent():
                anchors[event.anchor] = _Size()
                unfinished.append(anchors[event.anchor])
            case yaml.CollectionEndEvent():
                finished = unfinished.pop()
                unfinished[-1].add(finished)
            case yaml.ScalarEvent():
                anchors[event.anchor] = _Size(characters=len(event.value))
                unfinished[-1].add(anchors[event.anchor])
            case yaml.AliasEvent():
                unfinished[-1].add(anchors.get(event.anchor, _Size()))
        if excess := _describe_excess(unfinished[-1], len(unfinished) - 2):
            return f"{excess} by line {event.start_mark.line + 1}"
    return ""


def _describe_excess(size: _Size, outer_levels: int) -> str:
    if outer_levels + size.depth > MAX_DEPTH:
        return TOO_DEEP
    if size.nodes > MAX_NODES:
        return f"has, with its aliases expanded, more than {MAX_NODES:,} keys and values"
    if size.characters > MAX_MEGABYTES * 1_000_000:
        return f"has, with its aliases expanded, more than {MAX_MEGABYTES} MB"
    return ""
