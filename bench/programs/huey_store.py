"""Huey's queue in SQLite. Huey's dequeue deletes at once, so it serves as the acknowledgement of an element that was first only read."""

from huey.storage import SqliteStorage


class Store:
    survives = "power"
    source = "Huey's manual, SqliteStorage: with fsync=True, 'all writes to the Sqlite database will be synchronized'"

    def __init__(self, folder):
        self.queue = SqliteStorage(filename=f"{folder}/huey.db", fsync=True)

    def enqueue(self, value):
        self.queue.enqueue(value.encode())

    def dequeue(self):
        return next(iter(self.queue.enqueued_items(limit=1)), None)

    def ack(self, value):
        if self.queue.dequeue() != value:
            raise SystemExit("Huey's dequeue did not return the first element")
