"""A twin of a log with topics and one consumer group."""

from splitbrain.harness.core.protocols.capabilities import Result
from testkit.twins.play import Twin


class Logs(Twin):
    """When broken, it chooses an offset first and writes to it later, possibly over another value."""

    def __init__(self, *args):
        super().__init__(*args)
        self.at = {}  # topic -> this client's next offset
        self.group = None

    def log(self, topic):
        return self.held.setdefault(topic, {})

    def close(self):
        self.members().pop(self, None)

    def members(self):
        """Return the group's members, as client -> topics."""
        return self.held.setdefault("members", {})

    async def send(self, topic, value, ext=None):
        await self.send_request()
        offset = len(self.log(topic))
        if self.broken:
            await self.random_delay()
        self.log(topic)[offset] = value
        await self.send_reply()
        return offset

    def polled(self):
        found = {}
        for topic, at in self.at.items():
            found[topic] = [[offset, value] for offset, value in self.log(topic).items() if offset >= at]
            self.at[topic] = len(self.log(topic))
        return {topic: pairs for topic, pairs in found.items() if pairs}

    async def poll(self, ext=None):
        await self.send_request()
        if self.group is None:
            found, ext = self.polled(), None
        else:
            found, ext = self.polled_by_group()
        await self.send_reply()
        return Result(found, ext)

    def polled_by_group(self):
        """Poll as a group member: each topic belongs to one member, and the positions belong to the group."""
        members, common = list(self.members()), self.held.setdefault("positions", {})
        mine = {topic for i, topic in enumerate(self.topics) if members[i % len(members)] is self}
        moved, self.at = mine ^ self.at.keys(), {topic: common.get(topic, 0) for topic in mine}
        found = self.polled()
        common.update(self.at)
        return found, {"rebalanced": sorted(moved)}

    async def assign(self, topics, ext=None):
        await self.send_request()
        self.at, self.group = {topic: self.at.get(topic, 0) for topic in topics}, None
        self.members().pop(self, None)
        await self.send_reply()

    async def subscribe(self, topics, ext=None):
        await self.send_request()
        self.topics, self.group = topics, ext["group"]
        self.members()[self] = topics
        await self.send_reply()

    async def seek(self, topic, offset, ext=None):
        self.at[topic] = offset

    async def log_txn(self, micro_ops, ext=None):
        await self.send_request()
        done, sent = [], []
        for mop in micro_ops:
            if mop[0] == "poll":
                done.append(["poll", self.polled()])
            else:
                done.append(mop)
                sent.append((len(done) - 1, *mop[1:]))
        for place, topic, value in sent:
            offset = len(self.log(topic))
            if self.broken:
                await self.random_delay()
            self.log(topic)[offset] = value
            done[place] = ["send", topic, [offset, value]]
        await self.send_reply()
        return done
