"""Compares the memory that a server allows itself with the limit of its container.

The kernel kills a server that grows to that limit. No run writes enough to provoke this, so it is a standing risk.
"""

from __future__ import annotations

import re
from typing import NamedTuple

import msgspec

from splitbrain.harness.core.protocols.containers import Container, Instance
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.verdicts.fixes import Risk

MIB = 1 << 20
MAX_HEAP = "max_heap"  # in an instance's settings, in bytes
HEAP_OPTION = re.compile(r"-Xmx(\d+)([kmgt]?)", re.IGNORECASE)
BYTES_PER_UNIT = {"": 1, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "t": 1 << 40}
SMALLER_CACHE_COST = "more reads go to the disk"


class MemoryBudget(NamedTuple):
    """The setting that bounds most of a server's memory.

    size  its value in bytes; 0 if there is no bound
    cost  what a lower value costs, as a clause
    """

    setting: str
    size: int
    cost: str


def get_memory_limit(access: Access) -> int:
    """Return the bytes that a node's container may use, or 0 if it has no known limit."""
    return access.node.instance.memory_limit if access.node.instance is not None else 0


def list_limit_risks(budget: MemoryBudget, limit: int) -> list[Risk]:
    """Return the risk of a server whose budget lets it grow to its container's limit, if it does."""
    if not limit or 0 < budget.size < limit:
        return []
    value = f"{budget.size / MIB:.0f} MiB" if budget.size else "0"
    says = (
        f"the container may use {limit / MIB:.0f} MiB and {budget.setting} is {value}, "
        "so the kernel kills the server whenever it grows to that limit"
    )
    return [Risk((), says, f"Set {budget.setting} well below the container's limit, or raise that limit", cost=budget.cost)]


def note_max_heap(instance: Instance, container: Container) -> Instance:
    """Return the instance with the maximum heap of its Java process, if the container has a limit to compare it with."""
    if not container.memory_limit:
        return instance
    options = [match for word in container.process("java") or () if (match := HEAP_OPTION.fullmatch(word))]
    if not options:  # Java then derives its heap from the container's limit
        return instance
    number, unit = options[-1].groups()  # the last one counts
    size = int(number) * BYTES_PER_UNIT[unit.lower()]
    return msgspec.structs.replace(instance, settings={**instance.settings, MAX_HEAP: str(size)})


async def read_heap_budget(access: Access) -> MemoryBudget | None:
    """Return the maximum heap that was seen on the node's command line, or None."""
    instance = access.node.instance
    if instance is None or MAX_HEAP not in instance.settings:
        return None
    return MemoryBudget("-Xmx", int(instance.settings[MAX_HEAP]), "Java collects garbage more often, and fails if the heap is too small")
