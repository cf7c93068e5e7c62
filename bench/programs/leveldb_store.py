"""LevelDB 1.22, as the wheel of Plyvel has it, with synced writes."""

import plyvel


class Store:
    survives = "power"
    source = "LevelDB's doc/index.md: with sync, a write does not return until it 'has been pushed all the way to persistent storage'"

    def __init__(self, folder):
        self.db = plyvel.DB(folder, create_if_missing=True)

    def put(self, key, value):
        self.db.put(key.encode(), value.encode(), sync=True)

    def items(self):
        return list(self.db)
