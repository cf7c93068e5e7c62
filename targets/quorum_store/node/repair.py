"""Full repair (anti-entropy): nodes compare all their data in the background and update each other.

Hints expire or are lost with their node, and reads repair only what they read; this finds every difference, whatever its cause. Two nodes
compare a hash tree from the root down, so an equal part costs one hash, and then exchange the states of the keys that differ. Only keys
that both should hold are compared. The tree has two levels of 16, the first two hex digits of a key's hash, and below them the keys with
the hashes of their states.

Source: Merkle: A digital signature based on a conventional encryption function, CRYPTO 1987; DeCandia et al.: Dynamo, 2007, 4.7.
"""

from __future__ import annotations

import hashlib
import json
import random
from typing import Any

from splitbrain.targets.quorum_runtime.levels import nodes_for_key
from splitbrain.targets.quorum_runtime.node import Message, Node
from splitbrain.targets.quorum_runtime.peer import Unreachable

DEPTH = 2
REQUEST_TIMEOUT_S = 2.0  # long enough for a busy node; a silent one delays only one round
DIGITS = "0123456789abcdef"
Part = tuple[str, str]  # a leaf of the tree: (hash of the cell's name, which is its position; hash of its state)


def install(node: Node, settings: dict[str, Any]) -> None:
    """Compare with every other node about every `settings["interval"]` seconds."""
    kinds = [kind for kind, module in node.cells.kinds.items() if not getattr(module, "INTERNAL", False)]

    seen: dict[str, tuple[Any, Part, list[str]]] = {}  # cache: "KIND KEY" -> (the state that was hashed, its leaf, its replicas)

    def shared(other: str) -> dict[str, Part]:
        """Return the cells that both this node and the other should hold. Only changed ones are hashed again."""
        leaves = {}
        for kind in kinds:
            for key, state in node.cells.states[kind].items():
                name = f"{kind} {key}"
                known = seen.get(name)
                # States are never changed in place, so the same object has the same hash. A cell's position and replicas never change.
                if known is None or known[0] is not state:
                    place, names = (known[1][0], known[2]) if known else (_hash(name), nodes_for_key(node.ring, key, node.levels.n))
                    known = seen[name] = (state, (place, _hash(json.dumps(state, sort_keys=True))), names)
                if other in known[2] and node.name in known[2]:
                    leaves[name] = known[1]
        return leaves

    async def tree(message: Message, deadline: float) -> Message:
        """Return the children of `path` in the tree: a hash for each digit, or at the lowest level, for each key."""
        return {"below": _children(shared(message["from"]), message["path"])}

    async def compare(other: str) -> None:
        """Walk this node's tree and the other's from the root, and exchange the cells that differ. A path is a string of hex digits."""
        ours, paths = shared(other), [""]
        while paths:
            path = paths.pop()
            theirs = (await ask(other, {"op": "tree", "from": node.name, "path": path}))["below"]
            our_children = _children(ours, path)
            differing = sorted(name for name in {*our_children, *theirs} if our_children.get(name) != theirs.get(name))
            # Above the lowest level the children are digits: descend into those that differ. At the lowest they are cells.
            if len(path) < DEPTH:
                paths += [path + digit for digit in differing]
            else:
                for name in differing:
                    await exchange(other, *name.split(" ", 1))

    async def exchange(other: str, kind: str, key: str) -> None:
        """Merge the other node's state of a cell into ours, and send the result back if the other lacks part of it."""
        theirs = (await ask(other, {"op": "get", "kind": kind, "key": key}))["state"]
        state = await node.cells.join(kind, key, theirs)
        node.count("cells repaired")
        if state != theirs:
            await ask(other, {"op": "join", "kind": kind, "key": key, "state": state})

    async def ask(other: str, message: Message) -> Message:
        answer = await node.replicas.once(other, message, REQUEST_TIMEOUT_S)
        if "error" in answer:
            raise Unreachable(str(answer["error"]))
        return answer

    async def repair_with_all() -> None:
        # Remove cells that were dropped from the cache.
        existing = {f"{kind} {key}" for kind in kinds for key in node.cells.states[kind]}
        for name in seen.keys() - existing:
            del seen[name]
        others = list(node.replicas.peers)
        for other in random.sample(others, len(others)):
            try:
                await compare(other)
            except Unreachable:
                continue  # try again in the next round
            node.count("full repairs")

    node.peer_ops["tree"] = tree
    node.rounds["repair"] = (lambda: float(settings["interval"]) * random.uniform(0.7, 1.3), repair_with_all)


def _children(parts: dict[str, Part], path: str) -> dict[str, str]:
    """Return the children of a position in the tree, with their hashes."""
    below = {name: state_hash for name, (position, state_hash) in parts.items() if position.startswith(path)}
    if len(path) == DEPTH:
        return below
    # Group the cells by the next digit of their position. Sorting makes equal groups hash equally on both nodes.
    lines: dict[str, list[str]] = {}
    for name in sorted(below):
        lines.setdefault(parts[name][0][len(path)], []).append(f"{name} {below[name]}")
    return {digit: _hash("\n".join(lines[digit])) for digit in DIGITS if digit in lines}


def _hash(text: str) -> str:
    return hashlib.blake2b(text.encode(errors="surrogatepass"), digest_size=8).hexdigest()
