"""Twins of queues, stacks and priority queues."""

from splitbrain.harness.core.protocols.capabilities import Result
from testkit.twins.play import Twin


class Containers(Twin):
    """When broken, a take chooses the next element first, and removes it later if it is still there."""

    async def put(self, name, value):
        await self.send_request()
        self.held.setdefault(name, []).append(value)
        await self.send_reply()

    async def take(self, name, which):
        await self.send_request()
        inside = self.held.setdefault(name, [])
        value = which(inside) if inside else None
        if self.broken:
            await self.random_delay()
        if value in inside:
            inside.remove(value)
        await self.send_reply()
        return value

    async def enqueue(self, name, value, ext=None):
        await self.put(name, value)

    async def dequeue(self, name, ext=None):
        return await self.take(name, lambda inside: inside[0])

    async def drain(self, name, ext=None):
        await self.random_delay()
        return self.held.pop(name, [])

    async def push(self, name, value, ext=None):
        await self.put(name, value)

    async def pop(self, name, ext=None):
        return await self.take(name, lambda inside: inside[-1])

    async def insert(self, name, value, ext=None):
        await self.put(name, value)

    async def take_largest(self, name, ext=None):
        return await self.take(name, max)


class Reliable(Containers):
    """Containers that never lose a reply, so it is known which dequeues took something."""

    lost = 0.0


class Losing(Reliable):
    """A queue that, when broken, sometimes acknowledges an element without storing it."""

    async def put(self, name, value):
        if self.broken and self.rng.random() < 0.05:
            return await self.random_delay()
        return await super().put(name, value)


class Deliveries(Containers):
    """A queue that redelivers unacknowledged elements when their connection closes. When broken, it never redelivers."""

    def __init__(self, *args):
        super().__init__(*args)
        self.delivered = []

    async def dequeue(self, name, ext=None):
        await self.send_request()
        inside = self.held.setdefault(name, [])
        if not inside:
            return None
        value = inside.pop(0)
        if not self.broken:
            self.delivered.append((name, value))
            self.held["delivered"] = self.held.get("delivered", 0) + 1
        await self.send_reply()
        return Result(value, {"delivery": value})

    async def ack(self, name, delivery, ext=None):
        await self.send_request()
        self.settle([one for one in self.delivered if one[1] == delivery])
        await self.send_reply()

    def close(self):
        for name, value in self.delivered:
            self.held[name].insert(0, value)
        self.settle(list(self.delivered))

    def settle(self, deliveries):
        for one in deliveries:
            self.delivered.remove(one)
            self.held["delivered"] -= 1

    async def drain(self, name, ext=None):
        while self.held.get("delivered"):
            await self.random_delay()
        return await super().drain(name)
