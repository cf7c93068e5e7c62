"""The databases, caches and brokers that Splitbrain knows by name, also where no target exists for them or detects them."""

from __future__ import annotations

import os.path
from collections.abc import Iterable, Sequence
from typing import Literal, NamedTuple


class KnownStore(NamedTuple):
    """What is known about a product.

    kind         a cluster keeps only its metadata in a "coordinator", and only monitoring uses "metrics"
    programs     the names of its servers' programs, main classes and JAR files
    words        a pattern for the words that name it, or a manager of its failovers, in an image or a service
    packages     how the names of its Java classes begin
    persists     whether it writes its data to disk
    is_detected  a target recognizes its programs
    port         where its clients connect, if they do not speak HTTP and no target has a client
    workload     what tests such a broker, which has no keys to write and read
    """

    name: str
    kind: Literal["database", "cache", "broker", "object store", "coordinator", "metrics"]
    programs: tuple[str, ...] = ()
    words: str = ""
    packages: tuple[str, ...] = ()
    persists: Literal["by default", "if configured", "never"] = "by default"
    is_detected: bool = False
    port: int = 0
    workload: str = ""


POSTGRES_WORDS = r"postgres(ql)?|postgis|pgvector|pgvecto|pgautoupgrade|timescaledb|citus|patroni|spilo|stolon|repmgr|pgpool"
NEO4J_CLASSES = (
    "org.neo4j.server.CommunityEntryPoint",
    "org.neo4j.server.Neo4jCommunity",
    "com.neo4j.server.enterprise.EnterpriseEntryPoint",
)
KNOWN_STORES = (
    KnownStore("Aerospike", "database", ("asd",), port=3000),
    KnownStore("ArangoDB", "database", ("arangod",), "arangodb"),
    KnownStore(
        "Cassandra", "database", ("org.apache.cassandra.service.CassandraDaemon",), "cassandra", ("org.apache.cassandra.",), port=9042
    ),
    KnownStore("ClickHouse", "database", ("clickhouse-server",), "clickhouse"),
    KnownStore("CockroachDB", "database", ("cockroach",), "cockroach(db)?", port=26257),
    KnownStore("Couchbase", "database", words="couchbase"),
    KnownStore("CouchDB", "database", ("couchdb",), "couchdb"),
    KnownStore("DynamoDB", "database", ("DynamoDBLocal.jar",)),
    KnownStore("Elasticsearch", "database", ("org.elasticsearch.bootstrap.Elasticsearch",), "elasticsearch", ("org.elasticsearch.",)),
    KnownStore("FerretDB", "database", words="ferretdb"),
    KnownStore("FoundationDB", "database", ("fdbserver",), port=4500),
    KnownStore("InfluxDB", "database", ("influxd", "influxdb3"), "influxdb"),
    KnownStore("Kvrocks", "database", ("kvrocks",), "kvrocks"),
    KnownStore("MariaDB", "database", ("mariadbd",), "mariadb|galera|maxscale", is_detected=True),
    KnownStore("Meilisearch", "database", ("meilisearch",), "meilisearch"),
    KnownStore("Milvus", "database", ("milvus",), "milvus"),
    KnownStore("MongoDB", "database", ("mongod", "mongos"), "mongo(db)?", is_detected=True),
    KnownStore("MySQL", "database", ("mysqld",), "mysql|percona", is_detected=True),
    KnownStore("Neo4j", "database", NEO4J_CLASSES, "neo4j", ("org.neo4j.", "com.neo4j.")),
    KnownStore("OpenSearch", "database", words="opensearch", packages=("org.opensearch.",), is_detected=True),
    KnownStore("Oracle Database", "database", ("tnslsnr",), port=1521),
    KnownStore("PostgreSQL", "database", ("postgres",), POSTGRES_WORDS, is_detected=True),
    KnownStore("Qdrant", "database", ("qdrant",), "qdrant"),
    KnownStore("RethinkDB", "database", ("rethinkdb",), "rethinkdb", port=28015),
    KnownStore("ScyllaDB", "database", ("scylla",), "scylla(db)?", port=9042),
    KnownStore("Solr", "database", words="solr"),
    KnownStore("SQL Server", "database", ("sqlservr",), "mssql", port=1433),
    KnownStore("SurrealDB", "database", ("surreal",), "surrealdb"),
    KnownStore("TiDB", "database", ("tidb-server",), "tidb", port=4000),
    KnownStore("TiKV", "database", ("tikv-server",), "tikv", port=20160),
    KnownStore("Typesense", "database", ("typesense-server",), "typesense"),
    KnownStore("Weaviate", "database", ("weaviate",), "weaviate"),
    KnownStore("YugabyteDB", "database", ("yb-tserver",), "yugabyte(db)?", port=5433),
    KnownStore("Dragonfly", "cache", ("dragonfly",), "dragonfly(db)?", port=6379),
    KnownStore("KeyDB", "cache", ("keydb-server",), "keydb", port=6379),
    KnownStore("Memcached", "cache", ("memcached",), "memcached", persists="never", port=11211),
    KnownStore("Redis", "cache", ("redis-server", "redis-sentinel"), "redis|sentinel", is_detected=True),
    KnownStore("Valkey", "cache", ("valkey-server",), "valkey", is_detected=True),
    KnownStore("ActiveMQ", "broker", ("activemq.jar",), port=61616, workload="ack-queue"),
    KnownStore("ActiveMQ Artemis", "broker", ("org.apache.activemq.artemis.boot.Artemis",), port=61616, workload="ack-queue"),
    KnownStore("Beanstalkd", "broker", ("beanstalkd",), "beanstalkd", persists="if configured", port=11300, workload="ack-queue"),
    KnownStore("Kafka", "broker", ("kafka.Kafka", "kafka.docker.KafkaDockerWrapper"), "kafka"),
    KnownStore("Mosquitto", "broker", ("mosquitto",), "mosquitto", persists="if configured", port=1883, workload="ack-queue"),
    KnownStore("NATS", "broker", ("nats-server",), "nats", is_detected=True),
    KnownStore("NSQ", "broker", ("nsqd",), port=4150, workload="ack-queue"),
    KnownStore(
        "Pulsar",
        "broker",
        ("org.apache.pulsar.PulsarBrokerStarter", "org.apache.pulsar.PulsarStandaloneStarter"),
        "pulsar",
        ("org.apache.pulsar.",),
        port=6650,
        workload="ack-queue",
    ),
    KnownStore("RabbitMQ", "broker", ("rabbitmq-server",), "rabbitmq", is_detected=True),
    KnownStore("Redpanda", "broker", ("redpanda",), "redpanda", port=9092, workload="log"),
    KnownStore("MinIO", "object store", ("minio",), "minio"),
    KnownStore("SeaweedFS", "object store", ("weed",), "seaweedfs"),
    KnownStore("Consul", "coordinator", words="consul", is_detected=True),
    KnownStore("etcd", "coordinator", ("etcd",), "etcd", is_detected=True),
    KnownStore("ZooKeeper", "coordinator", words="zookeeper", packages=("org.apache.zookeeper.",), is_detected=True),
    KnownStore("VictoriaMetrics", "metrics", ("victoria-metrics-prod",)),
)
STORE_OF_PROGRAM = {program: store for store in KNOWN_STORES for program in store.programs}
# Without object stores: they speak HTTP and hold an application's uploads, so they are judged as any other server with files.
DATABASE_PROGRAMS = frozenset(program for program, store in STORE_OF_PROGRAM.items() if store.kind != "object store")
MEMORY_CACHES = frozenset(program for program, store in STORE_OF_PROGRAM.items() if store.persists == "never")
TRANSIENT_BY_DEFAULT = frozenset(program for program, store in STORE_OF_PROGRAM.items() if store.persists == "if configured")
CACHES_AND_BROKERS = tuple(store.name.lower() for store in KNOWN_STORES if store.kind in ("cache", "broker"))
COORDINATORS = tuple(store.name.lower() for store in KNOWN_STORES if store.kind == "coordinator")


def find_java_store(processes: Iterable[Sequence[str]]) -> KnownStore | None:
    """Return the store whose class or JAR file one of these command lines names."""
    for argv in processes:
        for word in argv:
            name = os.path.basename(word) if os.path.basename(argv[0]) == "java" else word
            if "." in name and name in STORE_OF_PROGRAM:
                return STORE_OF_PROGRAM[name]
            if store := next((store for store in KNOWN_STORES if word.startswith(store.packages)), None):
                return store
    return None
