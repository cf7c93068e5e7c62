"""Fencing tokens: a protected register refuses requests whose token is older than one that it has seen.

A lock holder may pause right after checking its lease, and its write then arrives while the next holder is working. Only the register that
receives the write can notice. leases.py gives each holder a greater token, and compare-and-set (paxos.py) makes the check and the write
atomic. A read with a token also records it, so no older holder can write between this holder's read and its write.

A register that is read or written with a token holds {"token", "value"}. Other registers are unchanged, and count as having token 0.

Source: Kleppmann: How to do distributed locking, 2016; Burrows: The Chubby lock service, OSDI 2006, section 2.4 (sequencers).
"""

from __future__ import annotations

from typing import Any

from splitbrain.targets.quorum_runtime.cells import same_json
from splitbrain.targets.quorum_runtime.node import Message, Node
from splitbrain.targets.quorum_runtime.quorum import Failure

from .leases import token_of


def install(node: Node, settings: dict[str, Any]) -> None:
    """Make read {key, token} and write {key, value, token} fail definitely if the register has seen a greater token."""
    read, write, cas = (node.client_ops[op] for op in ("read", "write", "cas"))

    async def fenced(message: Message, deadline: float, writes: bool) -> Any:
        """Read or write the register and record the request's token in it, atomically. Retry if another request changes it meanwhile."""
        key, token = message["key"], token_of(message, node)
        while True:
            stored = await read({"op": "read", "key": key}, deadline)
            held = stored if isinstance(stored, dict) and stored.keys() == {"token", "value"} else {"token": 0, "value": stored}
            if token < held["token"]:
                node.count("old tokens refused")
                raise Failure(f"token {token} is too old: {held['token']} has been used", definite=True)
            new = {"token": token, "value": message["value"] if writes else held["value"]}
            # If nothing would change, the linearizable read above is enough. Otherwise the cas succeeds only if the register,
            # and so the token that was checked, is still the same.
            if same_json(new, held) or await cas({"op": "cas", "key": key, "old": stored, "new": new}, deadline):
                return None if writes else held["value"]

    async def read_fenced(message: Message, deadline: float) -> Any:
        return await (fenced(message, deadline, False) if "token" in message else read(message, deadline))

    async def write_fenced(message: Message, deadline: float) -> Any:
        return await (fenced(message, deadline, True) if "token" in message else write(message, deadline))

    node.client_ops.update(read=read_fenced, write=write_fenced)
