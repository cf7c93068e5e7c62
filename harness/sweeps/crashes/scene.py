"""Keeps what a crash left for the reader of a finding: the node's last calls, and its data folder before it starts again."""

from __future__ import annotations

import contextlib
import os
import tarfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from splitbrain.harness.core.protocols.points import Call, describe_call
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.store.crashes import LastCall, Scene

MAX_CALLS = 16
MAX_LISTED_FILES = 12
MAX_ARCHIVED_MIB = 256


def describe_calls(calls: Sequence[Call], held: LastCall | None, outcomes: Mapping[int, str]) -> list[LastCall]:
    """Describe the last calls that ran, and then the one that did not. `outcomes` are those of writes, by the `id` of their call."""
    return [*(LastCall(describe_step(call), outcomes.get(id(call), "")) for call in calls[-MAX_CALLS:]), *filter(None, [held])]


def describe_step(call: Call) -> str:
    """Describe a call with its real path, and for a write with its place."""
    place = f", {format_count(call.size, 'byte')} at {call.offset:,}" if call.size >= 0 else ""
    return describe_call(call.call, call.path, call.to) + place + {"sync": ", synchronous", "direct": ", direct"}.get(call.mode, "")


def list_write_outcomes(writes: Sequence[Call], state: Mapping[str, Any]) -> dict[int, str]:
    """Return what a power cut did to the unsynced writes, by the `id` of their call. `state` is the fault's evidence."""
    if "writes" not in state:
        return {id(call): "unsynced" for call in writes if state}
    return {id(writes[number]): {0: "lost", 1: "survived"}.get(share, "torn") for number, share in state["writes"]}


def archive_folder(data: Path, archive: Path, scene: Scene) -> None:
    """Pack a stopped node's data folder, as far as MAX_ARCHIVED_MIB allows, and describe it in the scene. No link is followed."""
    budget = MAX_ARCHIVED_MIB << 20
    left_out = 0
    try:
        with tarfile.open(archive, "w:gz", compresslevel=1) as packed:
            for folder, folders, names in os.walk(data):
                for path in (Path(folder, name) for name in sorted([*folders, *names])):
                    if (member := packed.gettarinfo(path, str(path.relative_to(data)))) is None:  # a socket
                        continue
                    if member.isreg() and len(scene.files) < MAX_LISTED_FILES:
                        scene.files[os.fsencode(member.name).decode(errors="replace")] = member.size
                    if member.size > budget:
                        left_out += 1
                        continue
                    budget -= member.size
                    with path.open("rb") if member.isreg() else contextlib.nullcontext() as file:
                        packed.addfile(member, file)
    except OSError as error:
        archive.unlink(missing_ok=True)
        scene.archive = f"it could not be kept: {error.strerror or error}"
    else:
        scene.archive = f"without {format_count(left_out, 'file')} beyond {MAX_ARCHIVED_MIB} MiB" if left_out else "complete"
