"""Twins of replicated registers and sets."""

import asyncio

from testkit.twins.play import Twin


class Followers(Twin):
    """One log that each node follows at its own pace: sequential but not linearizable. When broken, writes apply in any order."""

    async def write(self, key, value, ext=None):
        await self.send_request()
        nodes = self.held.setdefault("nodes", {node: {"log": [], "values": {}} for node in self.nodes})
        heard = {}
        for name, node in nodes.items():
            node["log"].append((key, value))
            heard[name] = asyncio.ensure_future(self.apply(node, len(node["log"]), 0.002 if name == self.node else 0.07))
        await heard[self.node]  # who wrote it will find it
        await self.send_reply()

    async def apply(self, node, place, seconds):
        await asyncio.sleep(self.rng.expovariate(1 / seconds))
        node["values"].update(node["log"][place - 1 if self.broken else 0 : place])

    async def read(self, key, ext=None):
        await self.send_request()
        value = self.held["nodes"][self.node]["values"].get(key) if self.held else None
        await self.send_reply()
        return value


class Copies(Twin):
    """Replicas that change together. When broken, a write reaches the other nodes later."""

    def copies(self):
        return self.held.setdefault("copies", {node: {} for node in self.nodes})

    async def everywhere(self, change):
        """Call `change` with each copy."""
        for node, copy in self.copies().items():
            if self.broken and node != self.node:
                asyncio.get_running_loop().call_later(self.rng.expovariate(40), change, copy)
            else:
                change(copy)

    async def write(self, key, value, ext=None):
        await self.send_request()
        await self.everywhere(lambda copy: copy.update({key: value}))
        await self.send_reply()

    async def read(self, key, ext=None):
        await self.send_request()
        value = self.copies()[self.node].get(key)
        await self.send_reply()
        return value

    async def cas(self, key, old, new, ext=None):
        await self.send_request()
        right = self.copies()[self.node].get(key) == old
        if right:
            await self.everywhere(lambda copy: copy.update({key: new}))
        await self.send_reply()
        return right

    async def add(self, name, element, ext=None):
        await self.send_request()
        await self.everywhere(lambda copy: copy.setdefault(name, []).append(element))
        await self.send_reply()

    async def elements(self, name, ext=None):
        await self.send_request()
        found = list(self.copies()[self.node].get(name, ()))
        await self.send_reply()
        return found

    async def dump(self, prefix="", ext=None):
        await self.send_request()
        return dict(self.copies()[self.node])


class Elements(Copies):
    """A replicated set that also supports `remove` and `contains`."""

    async def remove(self, name, element, ext=None):
        await self.send_request()
        was_there = element in self.copies()[self.node].get(name, ())
        await self.everywhere(lambda copy: copy.update({name: [other for other in copy.get(name, ()) if other != element]}))
        await self.send_reply()
        return was_there

    async def contains(self, name, element, ext=None):
        return element in await self.elements(name)
