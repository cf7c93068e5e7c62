"""Milvus Lite's engine, without its gRPC server. It is flushed after every ten inserts, and compacts four such segments."""

from milvus_lite import CollectionSchema, DataType, FieldSchema, MilvusLite

FIELDS = [
    FieldSchema(name="key", dtype=DataType.VARCHAR, is_primary=True, max_length=200),
    FieldSchema(name="value", dtype=DataType.VARCHAR, max_length=65535),
    FieldSchema(name="vector", dtype=DataType.FLOAT_VECTOR, dim=2),
]


class Store:
    survives = "kill"
    source = "Milvus Lite's docs/wal-design.md: 'No data loss after process crash', and duplicates from a replay are 'eliminated'"

    def __init__(self, folder):
        self.database, self.inserts = MilvusLite(folder), 0
        if not self.database.has_collection("records"):
            self.database.create_collection("records", CollectionSchema(fields=FIELDS))
        self.collection = self.database.get_collection("records")
        self.collection.load()

    def put(self, key, value):
        self.collection.insert([{"key": key, "value": value, "vector": [1.0, 2.0]}])
        self.inserts += 1
        if self.inserts % 10 == 0:
            self.collection.flush()

    def delete(self, key):
        self.collection.delete([key])

    def items(self):
        return [(row["key"], row["value"]) for row in self.collection.query(output_fields=["key", "value"])]
