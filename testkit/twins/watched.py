"""Twins of a database whose changes can be watched, in order and slightly delayed."""

import asyncio

from splitbrain.harness.core.errors import Compacted
from splitbrain.harness.core.protocols.capabilities import Result
from testkit.twins.play import Twin


class Watched(Twin):
    """When broken, a new watch misses the events that occur while it replays the past."""

    def change(self, key, kind, value):
        events = self.held.setdefault("events", [])
        keys = self.held.setdefault("keys", {})
        if kind == "delete" and key not in keys:
            return Result(None, {"revision": None})
        event = {"revision": len(events) + 1, "key": key, "kind": kind, "value": value, "prev": keys.get(key), "create": key not in keys}
        events.append({**event, "create": kind == "put" and event["create"]})
        keys[key] = value
        if kind == "delete":
            del keys[key]
        return Result(None, {"revision": event["revision"]})

    async def put(self, key, value, ext=None):
        await self.send_request()
        done = self.change(key, "put", value)
        await self.send_reply()
        return done

    async def delete(self, key, ext=None):
        await self.send_request()
        done = self.change(key, "delete", None)
        await self.send_reply()
        return done

    async def watch(self, prefix, from_revision, ext=None):
        await self.send_request()
        events, at = self.held["events"], from_revision
        yield events[at : (at := len(events))]
        if self.broken:
            await asyncio.sleep(0.01)
            at = len(events)
        while True:
            await self.random_delay()
            if at < len(events):
                yield events[at]
                at += 1


class Compacting(Watched):
    """Keeps only the last few changes. When broken, a watch skips the oldest of them."""

    async def watch(self, prefix, from_revision, ext=None):
        await self.send_request()
        events = self.held["events"]
        oldest = max(0, len(events) // 10 * 10 - 10)
        if from_revision < oldest:
            raise Compacted(oldest)
        at = from_revision + (self.broken and from_revision == oldest)
        while True:
            yield events[at : (at := len(events))] or None
            await self.random_delay()
