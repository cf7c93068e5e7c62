"""The description of a copy that each step before its start reads and changes."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from splitbrain.harness.clusters.docker.engine import run_labels

Model = dict[str, Any]  # a resolved Compose file in the long syntax; a literal $ is still written as $$


@dataclass
class Blueprint:
    """A copy that has not started yet. The fields that `Copy` has too mean the same.

    model  its Compose file. Each volume and network has an explicit `name`
    seeds  key of a volume -> the path on the Engine's host whose content it starts with
    """

    id: str
    model: Model
    original: tuple[str, ...] = ()
    seeds: dict[str, str] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)

    @property
    def project(self) -> str:
        """The copy's Compose project."""
        return f"sb-{self.id}"

    def make_labels(self, role: str) -> dict[str, str]:
        """Return the labels by which an object is removed with the copy."""
        return run_labels(self.id, 0, role)
