"""RocksDB through rocksdict, with its default settings."""

from rocksdict import Rdict


class Store:
    survives = "kill"
    source = "RocksDB's wiki, Write Ahead Log: 'In the default configuration, RocksDB guarantees process crash consistency'"

    def __init__(self, folder):
        self.db = Rdict(folder)

    def put(self, key, value):
        self.db[key] = value

    def items(self):
        return list(self.db.items())
