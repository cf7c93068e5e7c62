"""The server runtime that the nodes of quorum_store and the application of order_service have in common.

A node's program consists of these files and one system's pattern files (`quorum_store/node/` or `order_service/app/`). It needs only the
standard library (Python 3.9 or newer). Clusters copy all the files into one folder, so their names must be distinct. This file is not
copied: it tells the two targets what to ship and how to start it.

Always loaded:

    start.py       the entry point
    serve.py       the server: requests from clients and peers, one JSON object per line
    node.py        connects the parts below and offers them to patterns
    disk.py        the disk operations
    durable.py     an append-only log, synced before each acknowledgement
    cells.py       this node's data: cells whose states only grow by merging (the rules are in kind_*.py)
    peer.py        one connection to another node, with timeouts
    quorum.py      sends a request to several replicas at once and waits until enough have answered
    ring.py        which nodes hold a key
    levels.py      N, R, W and named consistency levels, per cluster and per request
    coordinate.py  stores a state on W replicas and merges the answers of R

Loaded when needed: hints.py (hinted handoff), read_repair.py, stamps_*.py (timestamps), kind_*.py (merge rules) and intervals.py.
"""

from __future__ import annotations

from pathlib import Path

from splitbrain.harness.core.protocols.site import Node, Site


def program_files(patterns: Path) -> dict[str, Path]:
    """Return the files of a node's program by name, for a recipe: this runtime and the pattern files in the folder `patterns`."""
    paths = [*Path(__file__).parent.glob("*.py"), *patterns.glob("*.py")]
    return dict(sorted((path.name, path) for path in paths if path.name != "__init__.py"))


def start_command(node: Node, site: Site, pattern_file: str) -> list[str]:
    """Return the command that starts a node. `pattern_file` names any one of the system's pattern files, to locate their folder."""
    patterns = str(Path(site.file(pattern_file)).parent)
    return [site.program("python3"), "-I", "-B", site.file("start.py"), f"{site.conf(node)}/node.json", patterns]
