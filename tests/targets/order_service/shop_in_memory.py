"""Runs order_service's application inside the test process, with a dictionary in place of each database."""

import asyncio
import json
import time

from splitbrain.targets.order_service import OrderService
from splitbrain.targets.order_service.app import database
from splitbrain.targets.order_service.app.digests import digest
from splitbrain.targets.quorum_runtime import peer
from splitbrain.targets.quorum_runtime.node import Node
from testkit.lab import Lab, LoopbackSite

DATABASES, INSTANCES = ("n1", "n2", "n3"), ("n4", "n5")


class Database:
    """A mock Redis that implements the commands that the application sends."""

    def __init__(self):
        self.data, self.clock = {}, time.time

    def execute(self, what, place="", *words):
        if what == "TIME":
            seconds, part = divmod(self.clock(), 1)
            return [str(int(seconds)), str(int(part * 1e6))]
        if what == "EVAL":  # report.SUMS
            return [part for place, held in self.data.items() for part in (place, digest(held))]
        if what == "SET":
            new = place not in self.data or "NX" not in words
            self.data.update({place: words[0]} if new else {})
            return "OK" if new else None
        if what == "SADD":
            assert words, "Redis refuses that"
            self.data.setdefault(place, {}).update(dict.fromkeys(words))
        if what == "SREM":
            for word in words:
                self.data.get(place, {}).pop(word, None)
        return self.data.get(place) if what == "GET" else list(self.data.get(place, ()))


class Transactions(peer.Peer):
    """A stand-in for a connection that calls the mock database directly."""

    async def ask(self, message, timeout_s):
        for _ in range(4 * DATABASES.index(self.name) + 1):  # n1 answers first
            await asyncio.sleep(0)
        if self.cut:
            raise peer.Unreachable("cut off")
        sent = asyncio.StreamReader()
        sent.feed_data(b"".join(map(database.encode_command, message["commands"])))
        replies = [self.database.execute(*await database.read_reply(sent)) for _ in message["commands"]]
        for callback in self.answered:
            callback(message, 0.0)
        return {"replies": replies}


class Link(database.Peer, Transactions):
    """The connection from one instance to one database."""

    def __init__(self, name, to):
        super().__init__(name, "", 0)
        self.database, self.cut = to, False


class Shop:
    """Two instances over three databases. `reaches(instance, *names)` partitions an instance from all databases but these."""

    def __init__(self, folder, **options):
        given = {"closing": "naive", "repair": 0.0, "hints": False, "read_repair": "off", "compaction": "off", **options}
        lab = Lab(OrderService, LoopbackSite(folder, 5), **given)
        self.databases = {name: Database() for name in DATABASES}
        self.instances = {}
        for place in (node for node in lab.site.nodes if node.name in INSTANCES):
            self.start(json.loads(lab.target.service(place, lab.site).files["node.json"]))

    def start(self, config):
        """Start an instance, or restart one."""
        node = self.instances[config["node"]] = Node(config, database.__package__)
        links = {name: Link(name, held) for name, held in self.databases.items()}
        for name, link in links.items():
            link.answered = node.replicas.peers[name].answered  # the patterns' callbacks
        node.replicas.peers.update(links)
        return node

    def reaches(self, instance, *names):
        for name, link in self.instances[instance].replicas.peers.items():
            link.cut = name not in names

    async def ask(self, instance, op, **fields):
        return await self.instances[instance].client_ops[op]({"op": op, **fields}, time.monotonic() + 0.3)
