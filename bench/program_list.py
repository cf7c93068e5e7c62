"""The programs that `./dev bench programs` sweeps, and what each promises."""

from __future__ import annotations

from typing import NamedTuple

GITHUB = "https://github.com"


class Program(NamedTuple):
    """A program under test. Without a store and arguments it is a project in bench/applications. `finds` has the points that must fail."""

    kind: str
    faults: str
    promise: str
    source: str
    store: str = ""
    arguments: str = ""
    finds: tuple[str, ...] = ()


PROGRAMS = {
    "deltalake": Program(
        "table format on S3",
        "messages",
        "An atomic transaction either fully completes or fully fails",
        f"{GITHUB}/delta-io/delta-rs/blob/main/docs/how-delta-lake-works/delta-lake-acid-transactions.md",
        finds=("PUT /tables/*/_delta_log/*",),
    ),
    "pyiceberg": Program(
        "table format on S3, catalog in PostgreSQL",
        "messages",
        "Writes … are never partially visible",
        f"{GITHUB}/apache/iceberg/blob/main/format/spec.md",
    ),
    "chromadb": Program(
        "vector store",
        "kill",
        "Chroma durably persists each collection to disk",
        f"{GITHUB}/chroma-core/chroma/blob/main/docs/mintlify/guides/performance/single-node.mdx",
        "bench/programs/chroma_store.py",
        finds=("index_metadata.pickle", "before write of `*/link_lists.bin`"),
    ),
    "milvus-lite": Program(
        "vector store",
        "kill",
        "duplicate data produced by replaying WAL(1) is eliminated",
        f"{GITHUB}/milvus-io/milvus-lite/blob/main/docs/wal-design.md",
        "bench/programs/milvus_store.py",
        "-w removes=0.2",
        finds=("duplicate-element",),
    ),
    "qdrant-client": Program(
        "vector store (local mode)",
        "kill",
        "Persists changes to disk",
        "https://pypi.org/project/qdrant-client/",
        "bench/programs/qdrant_store.py",
    ),
    "persist-queue": Program(
        "queue in files",
        "kill",
        "survive process crashes and restarts",
        "https://pypi.org/project/persist-queue/",
        "bench/programs/persist_queue_store.py",
        "--workload ack-queue",
    ),
    "huey": Program(
        "queue in SQLite, with `fsync=True`",
        "all",
        "all writes to the Sqlite database will be synchronized",
        f"{GITHUB}/coleifer/huey/blob/master/docs/api.rst",
        "bench/programs/huey_store.py",
        "--workload ack-queue",
    ),
    "diskcache": Program(
        "key-value store (`Index`)",
        "kill",
        "contents should remain persistent",
        f"{GITHUB}/grantjenks/python-diskcache/blob/master/docs/tutorial.rst",
        "bench/programs/diskcache_store.py",
    ),
    "ZODB": Program(
        "object database",
        "all",
        "a subsequent crash will not cause any data to be lost or corrupted",
        f"{GITHUB}/zopefoundation/ZODB/blob/master/docs/articles/old-guide/prog-zodb.rst",
        "bench/programs/zodb_store.py",
        finds=("kill after rename of `Data.fs` to `Data.fs.old`", "metadata after rename of `Data.fs.pack` to `Data.fs`"),
    ),
    "unqlite": Program(
        "key-value store",
        "all",
        "Transactional (ACID)",
        "https://pypi.org/project/unqlite/",
        "bench/programs/unqlite_store.py",
        finds=("torn write after write of `records.db_unqlite_journal`", "EIO from fdatasync"),
    ),
    "tantivy": Program(
        "search index",
        "all",
        "In case of a crash or an hardware failure …, it will be possible to resume indexing from this point",
        f"{GITHUB}/quickwit-oss/tantivy/blob/main/src/indexer/index_writer.rs",
        "bench/programs/tantivy_store.py",
        finds=("power cut after rename of `.tmp*` to `meta.json`", "ENOSPC from write of"),
    ),
    "SeaweedFS": Program(
        "volume server, with `fsync=true`",
        "all",
        "the write will incur an fsync operation",
        f"{GITHUB}/seaweedfs/seaweedfs/wiki/Volume-Server-API",
        "bench/programs/seaweedfs_store.py",
        finds=("power cut between two operations",),
    ),
}
FURTHER_PROGRAMS = ("jammdb", "LevelDB", "rocksdict", "ZooKeeper")  # swept outside it; they have findings, but no row in the table
CONTROLS = {
    "SQLite": Program(
        "control",
        "all",
        "even if the transaction is interrupted by … a power failure",
        "https://www.sqlite.org/transactional.html",
        "examples/crashes/sqlite.py",
    ),
    "lmdb": Program(
        "control",
        "all",
        "full ACID semantics",
        f"{GITHUB}/LMDB/lmdb/blob/mdb.master/libraries/liblmdb/lmdb.h",
        "bench/programs/lmdb_store.py",
    ),
    "PostgreSQL": Program(
        "control",
        "all",
        "safe from power loss, operating system failure, and hardware failure",
        "https://www.postgresql.org/docs/15/wal-reliability.html",
        arguments="postgres",
    ),
}
