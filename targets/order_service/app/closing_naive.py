"""Closing time, the naive way: `now < closing`.

This is the usual code. It trusts the wall clock on purpose, and is correct only as long as this machine's clock is.
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.node import Node


def install(node: Node, settings: dict[str, Any]) -> None:
    """Close offers by the wall clock."""
    node.shared["closed"] = lambda closes: "" if node.wall() < closes else "its closing time has passed"
