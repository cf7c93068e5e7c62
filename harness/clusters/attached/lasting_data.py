"""Remembers the data that a run leaves in a running system because its target cannot remove it, so that `splitbrain heal` can name it.

Such a target cannot look for that data either. So the record is made before the first write, and stays until the user deletes it.
"""

from __future__ import annotations

import math
import re
import shlex
from collections.abc import Sequence
from typing import NamedTuple

from splitbrain.harness.clusters.attached.records import create_record, list_records
from splitbrain.harness.core.decisions.behind import PROGRAM_TARGET
from splitbrain.harness.core.decisions.system_files import FileTarget
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.formatting import format_name_list

FOLDER = "lasting-data"


class LastingData(NamedTuple):
    """What one target of a run has left.

    what     its names, as `describe_lasting_data` gives them
    places   the containers, the pods, or each server as `host:port/database`
    project  the Compose project as the user has named it, or ""
    path     that of the record
    """

    run_id: str
    what: str
    places: Sequence[str]
    project: str
    namespace: str
    path: str

    @property
    def says(self) -> str:
        """The line of `heal`."""
        where = format_name_list(self.places) + (f" (namespace {self.namespace})" if self.namespace else "")
        forget = shlex.join(["rm", self.path])
        return f"run {self.run_id} left data in {where}: {self.what}; once you have removed it, or to forget it: {forget}"


def can_remove_data(target: Target) -> bool:
    """Return whether the target can remove what a run writes."""
    return type(target).tidy is not Target.tidy


def describe_lasting_data(target: Target, prefix: str) -> str:
    """Return what a run with this prefix leaves in a running system, and why; "" if it leaves nothing."""
    if can_remove_data(target) or not (writes := target.list_writes(prefix)):
        return ""
    if isinstance(target, FileTarget):
        reason = f"{target.path.name} has no `cleanup`"
    elif target.name == PROGRAM_TARGET:
        reason = "a client program has no request that removes data"
    else:
        reason = f"the target {target.name} has no `tidy`"
    return f"{', and '.join(writes)} ({reason})"


def record_lasting_data(run_id: str, target: str, what: str, places: Sequence[str], attach: Attach) -> None:
    """Record that a run is about to write this through the target of that name."""
    name = "-".join([run_id, *re.findall(r"\w+", target)])  # a run may have an application in front of its database
    if file := create_record(name, (), places, FOLDER, what=what, project=attach.compose, namespace=attach.namespace):
        file.close()


def list_lasting_data() -> list[LastingData]:
    """Return all that is recorded."""
    found = []
    for record in list_records(FOLDER, max_age_s=math.inf):
        what, project, namespace = (str(record.details.get(key, "")) for key in ("what", "project", "namespace"))
        found.append(LastingData(record.run_id.partition("-")[0], what, record.places, project, namespace, record.path))
    return found
