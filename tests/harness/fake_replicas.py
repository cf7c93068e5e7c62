"""A fake target whose replicas hold given data."""

import asyncio

from splitbrain.harness.core.protocols.capabilities import ErrorTable
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.protocols.target import Target

NODES = [Node(f"n{i + 1}", i) for i in range(3)]


class Held(Target):
    """Nodes that hold what a test says. `placed`: key -> its holders; `wrong`: node -> what happens when it is asked."""

    name = "held"

    def __init__(self, held, placed=None, wrong=None, client=None):
        super().__init__({})
        self.held, self.placed, self.wrong, self.client_of = held, placed, wrong or {}, client or Client

    def client_class(self):
        return self.client_of

    def client(self, access):
        return self.client_of(self, access.node.name)

    def holders(self, key, nodes):
        return None if self.placed is None else self.placed.get(key, [node.name for node in nodes])

    def accesses(self):
        return [Access(node, None, {}, 1.0) for node in NODES]


class Client:
    errors = ErrorTable()

    def __init__(self, target, node):
        self.target, self.node = target, node

    async def open(self):
        if isinstance(wrong := self.target.wrong.get(self.node), Exception):
            raise wrong

    async def dump(self, prefix="", ext=None):
        if self.target.wrong.get(self.node) == "silent":
            await asyncio.Event().wait()
        return {key: value for key, value in self.target.held[self.node].items() if key.startswith(prefix)}

    async def close(self):
        pass
