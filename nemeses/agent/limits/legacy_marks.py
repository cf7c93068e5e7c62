"""Removes limits left behind by a dead run of an earlier version, which stored the originals in extended attributes of control groups.

A user who updates Splitbrain after a crash must still be able to undo what the old version did. Nothing writes these attributes any more:

    trusted.splitbrain.FILE            "RUN VALUE": the original content of one of the group's files
    trusted.splitbrain.deed.KIND.KEY   [RUN, VALUE]: the original value of a process's limit or priority
    trusted.splitbrain.home            on a group that the run created: where its processes came from
"""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Iterator
from typing import Any

from ..errors import format_error
from ..processes.process import CGROUP_PREFIX
from ..undo.kinds import GONE_ERRORS, KINDS
from .cgroups import all_groups, remove_group, write

ATTRIBUTE_PREFIX = "trusted.splitbrain."
HOME, PROCESS_PREFIX = f"{ATTRIBUTE_PREFIX}home", f"{ATTRIBUTE_PREFIX}deed."
CURRENT_KIND_NAMES = {("rlimit", "fds"): "fds", ("rlimit", "memory"): "address-space", ("priority", ""): "priority"}
RESTORED_LAST = ("cpu.cfs_quota_us", "memory.limit_in_bytes")  # restored last, because the other file of each pair must allow the value


def restore_legacy_limits(run: str) -> Iterator[tuple[str, str]]:
    """Restore everything that the run's attributes record. Yield (description, error or "") for each."""
    for folder in all_groups():
        for name in sorted(_list_attributes(folder), key=lambda name: name.endswith(RESTORED_LAST)):
            value = _read_attribute(folder, name)
            try:
                description = _undo(run, folder, name, value)
            except Exception as error:
                yield f"the limit {folder}/{name[len(ATTRIBUTE_PREFIX) :]}", format_error(error)
                continue
            if description:
                with contextlib.suppress(OSError):
                    os.removexattr(folder, name)
                yield description, ""


def _undo(run: str, folder: str, name: str, value: str) -> str:
    """Undo what one attribute records. Return a description, or "" if it belongs to another run or its subject is gone."""
    if name == HOME:
        if not os.path.basename(folder).startswith(f"{CGROUP_PREFIX}{run}_"):
            return ""
        remove_group(folder, {"home": value})
        return f"the control group {folder}"
    if name.startswith(PROCESS_PREFIX):
        owner_run, original = json.loads(value)
        old_kind, _, key = name[len(PROCESS_PREFIX) :].partition(".")
        pid, started, resource = (*key.split(":"), "")[:3]
        return _restore_process(CURRENT_KIND_NAMES[old_kind, resource], f"{pid}:{started}", original) if owner_run == run else ""
    # Any other attribute is named after one of the group's files.
    owner_run, _, original = value.partition(" ")
    if owner_run != run:
        return ""
    write(f"{folder}/{name[len(ATTRIBUTE_PREFIX) :]}", original)
    return f"the limit {folder}/{name[len(ATTRIBUTE_PREFIX) :]}"


def _restore_process(kind: str, key: str, original: Any) -> str:
    """Restore a process's original value, also in children that inherited the lowered one."""
    value_kind = KINDS[kind]
    try:
        entry = {"was": original, "ours": [value_kind.read(key)], "by": {}}
        value_kind.write(key, original)
    except GONE_ERRORS:
        return ""
    value_kind.restore_children({key: entry}, {})
    return value_kind.describe(key)


def _list_attributes(folder: str) -> list[str]:
    try:
        return [name for name in os.listxattr(folder) if name.startswith(ATTRIBUTE_PREFIX)]
    except OSError:  # attributes are not supported, or the group has just been removed
        return []


def _read_attribute(folder: str, name: str) -> str:
    try:
        return os.getxattr(folder, name).decode()
    except OSError:
        return ""
