"""What the harness knows about system files: TOML files that describe a target (targets/system_file/)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import ClassVar

from splitbrain.harness.core.protocols.copies import DiskRequest
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.options import Option

LOADER = "splitbrain.targets.system_file:build_target_class"  # by name, since the harness imports no target


def has_toml_suffix(name: str) -> bool:
    """Return whether a name is that of a TOML file. As the name of a target, it means a system file."""
    return name.lower().endswith(".toml")


class FileTarget(Target):
    """A target whose class was built from the file at `path`.

    rate          its default for --rate
    role_pause_s  the shortest pause between two polls for the primary, which must leave time for the load
    disks         where its nodes keep their data
    own_options   the options that the file declares
    has_program   a client program sends the load
    """

    path: ClassVar[Path]
    rate: ClassVar[float]
    role_pause_s: ClassVar[float]
    disks: ClassVar[DiskRequest]
    own_options: ClassVar[Mapping[str, Option]]
    has_program: ClassVar[bool] = False

    def get_program(self) -> str:
        """Return the path or name of its client program, or ""."""
        return ""

    def list_workloads(self) -> Sequence[str]:
        """Return all workloads that it can run, beginning with the default. This may start its client program."""
        return self.workloads

    async def prepare_final_reads(self, accesses: Sequence[Access]) -> None:
        """Fetch what the final reads on these nodes need, if that takes longer than one operation may."""

    def explain_incomplete_reads(self) -> str:
        """Return why a key that the final reads have called missing may exist after all, or ""."""
        return ""

    async def find_unlisted(self, accesses: Sequence[Access], limit_s: float) -> Sequence[str]:
        """Return the keys that the final reads have found, but that the system's own list still lacks after `limit_s`."""
        return ()

    def accept_run(self, workload: str, uses_entry_point: bool) -> None:
        """Take note of what the run will ask of the file. Raise UsageError if the file cannot do that."""
        raise NotImplementedError


def list_workloads(target: Target) -> Sequence[str]:
    """Return the workloads among which a run may choose, beginning with the default."""
    return target.list_workloads() if isinstance(target, FileTarget) else target.workloads


def has_step_load(target: Target) -> bool:
    """Return whether the load consists of a file's steps, which are rehearsed before it begins."""
    return isinstance(target, FileTarget) and not target.has_program
