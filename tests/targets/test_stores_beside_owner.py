"""Default runs by URL beside an owner's data, replication and application, which must all work as before: Redis, Valkey, MongoDB, S3."""

import contextlib
import json
from pathlib import Path

import pymongo
import pytest
import redis

from testkit.owner import beside_owner
from testkit.programs import needs_programs
from testkit.servers import PASSWORD, find_free_port, make_folder, serve, write_file
from testkit.url_servers import wait_until
from tests.targets.loopback_nodes import needs_micromamba
from tests.targets.store_servers import (
    connect_s3,
    fetch_program,
    initiate_replica_set,
    run_briefly,
    start_mongod,
    start_redis,
    start_redis_replica,
)

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timing, needs_micromamba]


@needs_programs("redis-server")
@pytest.mark.parametrize("product", ["Redis", "Valkey"])
def test_redis(product, tmp_path):
    program = fetch_program("valkey-server") if product == "Valkey" else None
    with (
        start_redis("--maxmemory", "32mb", "--maxmemory-policy", "allkeys-lru", "--maxclients", 14, program=program) as primary,
        start_redis_replica(primary, program=program) as replica,
    ):
        primary.hset("cart:1", mapping={"apples": 3})
        primary.set("splitbrain:mine", 8)

        def write(number):
            with redis.Redis("127.0.0.1", primary.port, protocol=2, retry=None) as application:
                application.sadd("orders", number)

        def snapshot():
            keys = [sorted(each.keys()) for each in (primary, replica)]
            counters = [primary.info()[name] for name in ("evicted_keys", "sync_full", "rejected_connections", "connected_slaves")]
            return keys, counters, primary.hgetall("cart:1"), replica.get("splitbrain:mine"), primary.config_get("*")

        readers = {name: lambda each=each: map(int, each.smembers("orders")) for name, each in (("primary", primary), ("replica", replica))}
        with beside_owner(write, readers, snapshot):
            code, output = run_briefly(tmp_path, primary.url)
    assert code == 0 and "also reached: 1 replica" in output and ("(Valkey)" in output) == (product == "Valkey"), output
    assert "workload register" in output and "no read followed" not in output, output


def test_mongodb(tmp_path):
    with start_mongod("--replSet=rs") as (primary, first), start_mongod("--replSet=rs") as (secondary, second):
        initiate_replica_set(primary, [{"host": first}, {"host": second}])
        primary.shop.get_collection("carts", write_concern=pymongo.WriteConcern(2)).insert_one({"_id": 1, "apples": 3})
        primary.shop.create_collection("orders")
        streamed = []

        def read_stream():
            while change := stream.try_next():
                streamed.append(change["documentKey"]["_id"])
            return streamed

        def snapshot():
            states = [each["stateStr"] for each in primary.admin.command("replSetGetStatus")["members"]]
            data = [(each.list_database_names(), sorted(each.shop.list_collection_names())) for each in (primary, secondary)]
            return states, data, list(secondary.shop.carts.find()), primary.admin.command("replSetGetConfig")["config"]["members"]

        wait_until(lambda: snapshot()[0] == ["PRIMARY", "SECONDARY"] and not any("newlyAdded" in each for each in snapshot()[3]))
        readers = {
            name: lambda each=each: each.shop.orders.distinct("_id") for name, each in (("primary", primary), ("secondary", secondary))
        }
        with (
            pymongo.MongoClient(first, replicaSet="rs") as application,
            application.shop.orders.watch(max_await_time_ms=10) as stream,
            beside_owner(
                lambda number: application.shop.orders.insert_one({"_id": number}), {**readers, "change stream": read_stream}, snapshot
            ),
        ):
            code, output = run_briefly(tmp_path, f"mongodb://{first},{second}/shop?replicaSet=rs")
    assert code == 0 and "also reached: 1 other member" in output, output
    assert "read_concern=linearizable set by the run" in output and "existing configuration" not in output, output


@contextlib.contextmanager
def start_replicated_seaweedfs():
    """Yield a client of a store, and the folder to which `weed filer.backup` replicates its buckets."""
    with make_folder() as folder, make_folder() as backup:
        weed, ports = fetch_program("weed"), {}
        for name in ("master", "volume", "filer", "s3"):
            ports |= {f"{name}.port": find_free_port(), f"{name}.port.grpc": find_free_port()}
        admin = {"name": "admin", "credentials": [{"accessKey": "admin", "secretKey": PASSWORD}], "actions": ["Admin"]}
        command = [weed, "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-volume.max=50", "-s3"]
        command += [f"-{name}={port}" for name, port in ports.items()] + ["-master.volumeSizeLimitMB=64", "-s3.port.iceberg=0"]
        command += [f"-s3.config={write_file(folder, 'users.json', json.dumps({'identities': [admin]}))}"]
        write_file(folder, "replication.toml", f'[sink.local]\nenabled = true\ndirectory = "{backup}"\n')
        filer = f"-filer=127.0.0.1:{ports['filer.port']}.{ports['filer.port.grpc']}"
        with (
            serve(command, folder, "Start Seaweed S3 API Server"),
            serve([weed, "filer.backup", filer, "-filerPath=/buckets", "-doDeleteFiles"], folder, "sink"),
        ):
            yield connect_s3(ports["s3.port"]), Path(backup)


def test_s3(tmp_path):
    with start_replicated_seaweedfs() as (store, backup):
        for bucket in ("shop", "archive"):
            store.create_bucket(Bucket=bucket)
        store.put_bucket_versioning(Bucket="archive", VersioningConfiguration={"Status": "Enabled"})
        for bucket, body in (("shop", b"1"), ("archive", b"1"), ("archive", b"2")):
            store.put_object(Bucket=bucket, Key="cart", Body=body)
        wait_until((backup / "shop/cart").exists)

        def read_store():
            pages = store.get_paginator("list_objects_v2").paginate(Bucket="shop", Prefix="orders/")
            return [int(each["Key"].removeprefix("orders/")) for page in pages for each in page.get("Contents", ())]

        def read_backup():
            return [int(path.name) for path in backup.glob("shop/orders/*")]

        def snapshot():
            top, archive = store.list_objects_v2(Bucket="shop", Delimiter="/"), store.list_object_versions(Bucket="archive")
            copies = sorted(path.name for path in backup.glob("shop/*"))
            return top["Contents"], top["CommonPrefixes"], archive["Versions"], archive.get("DeleteMarkers"), copies

        def write(number):
            store.put_object(Bucket="shop", Key=f"orders/{number}", Body=b"1")

        with beside_owner(write, {"store": read_store, "backup": read_backup}, snapshot):
            code, output = run_briefly(tmp_path, store.locate("shop"))
            assert code == 0, output
            code, output = run_briefly(tmp_path, store.locate("archive"), "--workload", "set", "-w", "removes=0.2", "--nemesis", "none")
            assert code == 0 and "keeps versions" in output, output
