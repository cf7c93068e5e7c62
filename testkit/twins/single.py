"""Twins whose bugs need no second node: check-then-act races, early acknowledgements, and a buffer shared between requests."""

import asyncio

from testkit.twins.play import Twin


class Racy(Twin):
    """When broken, a change is computed from a value that was read a while ago."""

    async def change(self, key, compute):
        await self.send_request()
        old = self.held.get(key)
        if self.broken:
            await self.random_delay()
        if (new := compute(old)) is not None:
            self.held[key] = new
        await self.send_reply()
        return new

    async def read(self, key, ext=None):
        return await self.get(key)

    async def get(self, key):
        await self.send_request()
        value = self.held.get(key)
        await self.send_reply()
        return value

    async def write(self, key, value, ext=None):
        await self.change(key, lambda old: value)

    async def cas(self, key, old, new, ext=None):
        return await self.change(key, lambda found: new if found == old else None) is not None

    async def add(self, name, element, ext=None):
        await self.change(name, lambda old: [*(old or ()), element])

    async def elements(self, name, ext=None):
        return await self.get(name) or []

    async def next_id(self, ext=None):
        return await self.change("id", lambda old: (old or 0) + 1)


class Buffered(Racy):
    """When broken, a change is acknowledged immediately and applied later."""

    async def change(self, key, compute):
        def apply():
            self.held[key] = compute(self.held.get(key))

        await self.send_request()
        if self.broken:
            asyncio.get_running_loop().call_later(self.rng.expovariate(40), apply)
        else:
            apply()
        await self.send_reply()


class Echoes(Twin):
    """When broken, it sometimes answers with the text of the previous request."""

    async def echo(self, text, ext=None):
        await self.send_request()
        before, self.held[self.node] = self.held.get(self.node, text), text
        await self.send_reply()
        return before if self.broken and self.rng.random() < 0.05 else text
