"""Names the replicas that still differed when a run compared their dumps for the last time.

Final reads cannot show this if followers forward them, or if they ask a quorum.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any

from splitbrain.harness.core.util.formatting import format_count


def describe_differing_replicas(convergence: Mapping[str, Any]) -> str:
    """Given the block `convergence` of the results, return `n3 lacks 256 elements that other nodes hold`, or "" if none differ."""
    if not convergence.get("still"):
        return ""
    examples = convergence.get("examples") or ()
    lacking, deviating = Counter[str](), Counter[str]()
    for example in examples:
        lacking.update({node: count for node, count in (example.get("behind") or {}).items() if count})
        deviating.update(_find_minority(example.get("values") or {}))
    if convergence["still_keys"] > len(examples):  # only some keys are stored, so counts by node would be too low
        nodes = ", ".join(sorted({*lacking, *deviating}))
        return f"{convergence['still_keys']:,} of {convergence['keys']:,} keys differ, at least on {nodes}"
    parts = [f"{node} lacks {format_count(count, 'element')} that other nodes hold" for node, count in sorted(lacking.items())]
    parts += [f"{node} has another value for {format_count(count, 'key')}" for node, count in sorted(deviating.items())]
    return "; ".join(parts)


def _find_minority(values: Mapping[str, Any]) -> Iterable[str]:
    """Return the nodes whose value is not that of a majority."""
    texts = {node: json.dumps(value, sort_keys=True) for node, value in values.items()}
    holders = Counter(texts.values())
    return [node for node, text in texts.items() if 2 * holders[text] <= len(texts)]
