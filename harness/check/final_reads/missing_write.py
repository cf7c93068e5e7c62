"""Words the example of a lost write, in the same way for every workload."""

from __future__ import annotations

from collections.abc import Collection

from splitbrain.harness.core.op import Op
from splitbrain.harness.core.util.formatting import format_name_list


def describe_missing_write(write: str, acknowledgement: Op, lacking_nodes: Collection[str]) -> str:
    """Return the example of a loss. `write` names the write, as in `the add of 7`."""
    client = f" to a client of {acknowledgement.node}" if acknowledgement.node else ""
    acknowledged = f"{write} was acknowledged{client} at {acknowledgement.time / 1e9:.1f} s (#{acknowledgement.index})"
    reads = "read" if len(lacking_nodes) == 1 else "reads"
    return f"{acknowledged}, but is missing from the final {reads} on {format_name_list(sorted(lacking_nodes))}"
