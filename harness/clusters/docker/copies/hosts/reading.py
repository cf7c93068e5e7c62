"""Decides whether a project is read as a stack or as a Compose file, and reads its hosts accordingly."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import NamedTuple

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.copies.hosts.placements import read_labelled_hosting
from splitbrain.harness.clusters.docker.copies.hosts.signs import find_stack_sign
from splitbrain.harness.clusters.docker.copies.hosts.stacks import translate_stack
from splitbrain.harness.clusters.docker.copies.hosts.unexported import refuse_unexported_variables
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.records.hosts import COMPOSE, STACK, Hosting


class Reading(NamedTuple):
    """How a project is read. `says` tells that to the user, unless there was no choice."""

    is_stack: bool
    hosts: int
    says: str = ""

    def check_variables(self, compose: Compose, source: CopySource) -> None:
        """Raise UsageError if what runs the project may get other variables than Compose gives the copy."""
        if self.is_stack:
            refuse_unexported_variables(compose, source)

    def adapt(self, model: Model) -> Hosting:
        """Make a resolved form of the project fit for Compose, and return where its services run."""
        return translate_stack(model, self.hosts) if self.is_stack else read_labelled_hosting(model, self.hosts)


def choose_reading(model: Model, source: CopySource, is_run_by_compose: Callable[[], bool]) -> Reading:
    """Return the reading that the user has asked for, or else the one that the file and its containers suggest."""
    file = os.path.basename(source.files[0])
    if source.read_as:
        is_stack = source.read_as == STACK
        return Reading(is_stack, source.hosts, f"reading {file} as a Swarm stack" if is_stack else "")
    sign = find_stack_sign(model, source.files)
    if not sign:
        return Reading(False, source.hosts)
    if is_run_by_compose():
        return Reading(
            False, source.hosts, f"reading {file} as a Compose file, since Compose runs it here; --read-as {STACK} overrides that"
        )
    return Reading(True, source.hosts, f"reading {file} as a Swarm stack, since it has {sign}; --read-as {COMPOSE} overrides that")
