"""Says what a sweep's load did to the data, and what the tracer could not see, since its verdict reaches no further."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Protocol, runtime_checkable

from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.sweeps.crashes.watch import CallWatch

MAX_NAMED_FILES = 3


@runtime_checkable
class HasSweepLoad(Protocol):
    """A target that knows which load reaches the most of its code."""

    def choose_sweep_load(self, workload: str) -> tuple[Mapping[str, Any], Mapping[str, Any]]:
        """Return the options of the target and of the workload that a sweep uses, unless the user gives others."""

    def classify_op(self, op: Op) -> str:
        """Return what an operation does to the data, such as "overwrite". Each kind has crash points of its own."""

    def describe_load(self, done: Mapping[str, int]) -> str:
        """Say whether keys were overwritten and deleted. `done` counts the writes that succeeded, by operation."""


def classify_op(target: Target, op: Op) -> str:
    """Return the kind of an operation, which by default is its name."""
    return target.classify_op(op) if isinstance(target, HasSweepLoad) else str(op.f)


def describe_load(target: Target, done: Mapping[str, int]) -> str:
    """Describe the writes that succeeded."""
    counts = ", ".join(f"{count:,} {name}" for name, count in done.items())
    if isinstance(target, HasSweepLoad):
        keys = target.describe_load(done)
    else:
        keys = "no element was changed or removed; try -w removes=0.2, or another --workload" if set(done) == {"add"} else ""
    return "; ".join(filter(None, (counts, keys)))


def describe_untraced(watch: CallWatch) -> tuple[list[str], list[str]]:
    """Return notes about what the nodes changed unseen, and the reasons why that leaves the verdict open."""
    files: dict[str, set[str]] = {}
    for mechanism, path in sorted(watch.untraced):
        files.setdefault(mechanism, set()).add(path if mechanism == "unknown call" else watch.names.generalize(path).removeprefix("./"))
    notes = []
    if mapped := sorted(files.pop("mmap", ())):
        names = ", ".join(f"`{glob}`" for glob in mapped[:MAX_NAMED_FILES]) + (" and others" if len(mapped) > MAX_NAMED_FILES else "")
        notes.append(f"{names} can be written through mmap; such writes are lost and torn like others, but no crash comes between two")
    if numbers := sorted(files.pop("unknown call", ())):
        notes.append(f"the node made system calls that are newer than this release, and are no points: number {', '.join(numbers)}")
    return notes, [f"the node uses {mechanism}, which cannot be traced, so no crash came between those writes" for mechanism in files]
