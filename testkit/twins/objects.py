"""Twins of a bank, tables, counters, ids, locks and a shop. Each method is atomic unless the twin is broken."""

import copy
import time

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.capabilities import Result
from testkit.twins.play import Twin


class Bank(Twin):
    """A bank. When broken, a transfer writes balances that it read a while ago."""

    async def transfer(self, source, target, amount, ext=None):
        await self.send_request()
        left, got = self.held.get(source, 0) - amount, self.held.get(target, 0) + amount
        if self.broken:
            await self.random_delay()
        self.held.update({source: left, target: got})
        await self.send_reply()

    async def balances(self, accounts, ext=None):
        await self.send_request()
        found = {account: self.held[account] for account in accounts if account in self.held}
        await self.send_reply()
        return found


class Rows(Twin):
    """Tables with a conditional insert. When broken, it checks first and inserts later."""

    async def insert_if_none(self, key, table, row, ext=None):
        await self.send_request()
        free = not any(row[0] == key for rows in self.held.values() for row in rows)
        if self.broken:
            await self.random_delay()
        if free:
            self.held.setdefault(table, []).append((key, row))
        await self.send_reply()
        return free


class Number(Twin):
    """A counter. When broken, two increments may start from the same number."""

    async def increment(self, name, ext=None):
        await self.send_request()
        number = self.held.get(name, 0) + 1
        if self.broken:
            await self.random_delay()
        self.held[name] = number
        await self.send_reply()
        return number

    async def current(self, name, ext=None):
        await self.send_request()
        number = self.held.get(name, 0)
        await self.send_reply()
        return number


class Ids(Twin):
    """An id generator. When broken, it sometimes omits the node's name, so that the per-node counters collide."""

    async def next_id(self, ext=None):
        await self.send_request()
        self.held[self.node] = number = self.held.get(self.node, 0) + 1
        await self.send_reply()
        return number if self.broken and self.rng.random() < 0.3 else f"{self.node}-{number}"


class Locks(Twin):
    """Locks with fencing tokens. When broken, it checks that a lock is free and takes it later."""

    async def acquire(self, name, ext=None):
        await self.send_request()
        free = self.held.get(name) is None
        if self.broken:
            await self.random_delay()
        if free:
            self.held[name] = self
        token = self.held["tokens"] = self.held.get("tokens", 0) + 1
        await self.send_reply()
        return Result(free, {"token": token})

    async def release(self, name, ext=None):
        await self.send_request()
        if self.held.get(name) is not self:
            raise Definite("not released")
        self.held[name] = None
        await self.send_reply()


class Forgotten(Locks):
    """Locks that, when broken, are sometimes forgotten, as after lost writes. Only the refused release reveals that."""

    def __init__(self, *args):
        super().__init__(*args)
        self.forgets, self.broken = self.broken, False

    async def release(self, name, ext=None):
        if self.forgets and self.rng.random() < 0.1:
            self.held[name] = None
        await super().release(name)


class Fences(Locks):
    """Locks whose fencing tokens, when broken, are counted separately on each node."""

    async def acquire(self, name, ext=None):
        broken, self.broken = self.broken, False
        free, ext = await super().acquire(name)
        self.broken = broken
        if broken:
            ext["token"] = self.held[self.node] = self.held.get(self.node, 0) + 1
        return Result(free, ext)


class Sum(Twin):
    """A sum. When broken, two adds may start from the same value."""

    async def add(self, name, amount, ext=None):
        await self.send_request()
        total = self.held.get(name, 0) + amount
        if self.broken:
            await self.random_delay()
        self.held[name] = total
        await self.send_reply()

    async def value(self, name, ext=None):
        await self.send_request()
        total = self.held.get(name, 0)
        await self.send_reply()
        return total


class Leases(Twin):
    """Locks that expire after 40 ms. When broken, the holder believes that it holds one for longer."""

    def __init__(self, *args):
        super().__init__(*args)
        self.until = {}

    async def acquire(self, name, ext=None):
        await self.send_request()
        free = time.monotonic() >= self.held.get(name, 0)
        if free:
            self.held[name] = self.until[name] = time.monotonic() + 0.04
        await self.send_reply()
        return free

    def believes(self, name):
        return time.monotonic() < self.until.get(name, 0) + (0.04 if self.broken else 0)

    async def holds(self, name, ext=None):
        await self.random_delay()
        believes = self.believes(name)
        await self.random_delay()
        return believes

    async def release(self, name, ext=None):
        await self.send_request()
        if self.held.get(name) == self.until.pop(name, None):
            self.held[name] = 0
        await self.send_reply()

    async def use(self, name, ext=None):
        await self.send_request()
        if not self.believes(name):
            raise Definite("the lock is lost")
        number = self.held["uses", name] = self.held.get(("uses", name), 0) + 1
        await self.send_reply()
        return number


class Shop(Twin):
    """A shop. When broken, it picks a free unit first and sells it later."""

    async def offer(self, offer, units, closes, ext=None):
        await self.send_request()
        self.held.setdefault(offer, {"units": units, "closes": closes, "orders": {}})
        await self.send_reply()

    async def order(self, offer, order, ext=None):
        await self.send_request()
        shop = self.held[offer]
        sold = {each["unit"] for each in shop["orders"].values()}
        unit = next((unit for unit in range(shop["units"]) if unit not in sold), None)
        for _ in range(10 * self.broken):
            await self.random_delay()
        if order not in shop["orders"]:
            if unit is None or time.time() >= shop["closes"]:
                raise Definite("sold out, or over")
            shop["orders"][order] = {"unit": unit, "text": None}
        await self.send_reply()
        return shop["orders"][order]["unit"]

    async def change(self, offer, order, text, ext=None):
        await self.send_request()
        self.held[offer]["orders"][order]["text"] = text
        await self.send_reply()

    async def orders(self, offers, ext=None):
        await self.send_request()
        found = {offer: copy.deepcopy(self.held[offer]["orders"]) if offer in self.held else None for offer in offers}
        await self.send_reply()
        return found
