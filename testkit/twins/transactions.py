"""Twins of transactional databases with optimistic concurrency control."""

import asyncio

from splitbrain.harness.core.errors import Definite
from testkit.twins.play import Twin


class OpenTransaction:
    """A transaction in progress, with its snapshot, reads and buffered writes."""

    def __init__(self, twin):
        self.twin, self.read, self.written = twin, {}, {}
        self.seen = dict(twin.held)

    async def get(self, key):
        await self.twin.random_delay()
        self.read[key] = self.seen.get(key)
        return self.written.get(key, self.seen.get(key))

    async def put(self, key, value):
        await self.twin.random_delay()
        self.written[key] = value

    async def append(self, key, value):
        await self.put(key, [*(await self.get(key) or ()), value])


class Optimistic(Twin):
    """Commits only if no key that it read or wrote has changed. When broken, it skips that validation."""

    def keys_to_validate(self, txn):
        return () if self.broken else txn.read.keys() | txn.written.keys()

    async def transaction(self, body, ext=None):
        await self.send_request()
        txn = OpenTransaction(self)
        result = await body(txn)
        if txn.written and any(txn.seen.get(key) != self.held.get(key) for key in self.keys_to_validate(txn)):
            raise Definite("a key has changed")
        self.held.update(txn.written)
        await self.send_reply()
        return result

    async def rw_txn(self, micro_ops, ext=None):
        async def body(txn):
            done = []
            for kind, key, value in micro_ops:
                txn.read[key] = txn.seen.get(key)
                held = txn.written.get(key, txn.read[key])
                if kind != "r":
                    txn.written[key] = value if kind == "w" else [*(held or ()), value]
                done.append([kind, key, held if kind == "r" else value])
            await self.random_delay()
            return done

        return await self.transaction(body)

    async def txn(self, micro_ops, ext=None):
        return await self.rw_txn(micro_ops)


class Snapshots(Optimistic):
    """When broken, it validates only the keys that it writes, as snapshot isolation does."""

    def keys_to_validate(self, txn):
        return txn.written if self.broken else super().keys_to_validate(txn)


class Replicas(Twin):
    """When broken, each node applies its own writes immediately, and the others receive them later."""

    async def rw_txn(self, micro_ops, ext=None):
        await self.send_request()
        copies = self.held.setdefault("copies", {node: {} for node in self.nodes})
        written = {key: value for kind, key, value in micro_ops if kind == "w"}
        for node, copy in copies.items():
            if self.broken and node != self.node:
                asyncio.get_running_loop().call_later(self.rng.expovariate(40), copy.update, written)
            else:
                copy.update(written)
        done = [[kind, key, copies[self.node].get(key)] for kind, key, _ in micro_ops]
        await self.send_reply()
        return done
