"""Starts Redis, Valkey, MongoDB and S3 stores on loopback with an owner's settings, and inspects them by URL."""

import asyncio
import contextlib
import os

import boto3
import pymongo
import redis
from botocore.config import Config

from splitbrain.harness.clusters.install.recipes import local_programs
from splitbrain.harness.clusters.url.site import UrlSite
from splitbrain.harness.core.decisions.target_loading import create_target_for_urls, find_target_for_url, load_target_class
from splitbrain.harness.core.protocols.recipe import Recipe
from testkit.programs import require_program
from testkit.servers import PASSWORD, find_free_port, make_folder, serve
from testkit.url_servers import wait_until
from tests.harness.runs import splitbrain

RUN_ID = "abc123"
PACKAGES = {
    "valkey-server": "valkey-server=9.1.0",
    "mongod": "mongodb=8.3.7",
    "weed": "seaweedfs=4.18",
    "rclone": "rclone=1.73.3",
    "minio": "minio-server=2025.01.20.14.49.07",
}


def fetch_program(name):
    return str(local_programs(Recipe(conda=(PACKAGES[name],), binaries=(name,)), False, print)[name])


def open_target(*urls, **options):
    """Return the target for these URLs, and its site."""
    target = create_target_for_urls(load_target_class(find_target_for_url(urls[0])), options, urls)
    return target, UrlSite(target, RUN_ID)


def call_target(hook, *urls, **options):
    target, site = open_target(*urls, **options)
    return asyncio.run(getattr(target, hook)(site))


def survey(*urls, **options):
    return call_target("survey", *urls, **options)


def run_briefly(folder, *words):
    """Return the exit code of a short run, and its output with all white space as single spaces."""
    env = {"XDG_STATE_HOME": str(folder / "state"), "AWS_EC2_METADATA_DISABLED": "true"}
    done = splitbrain(
        "run", *words, "--yes", "--rate", 200, "--time-limit", 5, "--healthy", 1, "--no-html", cwd=folder, env=env, timeout=300
    )
    return done.returncode, " ".join((done.stderr + done.stdout).split())


@contextlib.contextmanager
def start_redis(*arguments, program=None):
    """Yield a connection to a server without a password. Its attributes `port` and `url` lead to it."""
    with make_folder() as folder:
        port = find_free_port()
        program = program or require_program("redis-server")
        command = [program, "--port", str(port), "--bind", "127.0.0.1", "--save", "", *map(str, arguments)]
        with (
            serve([*command, "--repl-diskless-sync-delay", "0"], folder, "Ready to accept connections"),
            redis.Redis("127.0.0.1", port, decode_responses=True, protocol=2) as client,
        ):
            client.port, client.url = port, f"redis://127.0.0.1:{port}"
            yield client


@contextlib.contextmanager
def start_redis_replica(primary, *arguments, program=None):
    with start_redis("--replicaof", "127.0.0.1", primary.port, *arguments, program=program) as replica:
        wait_until(lambda: replica.info()["master_link_status"] == "up" and primary.info()["slave0"]["state"] == "online")
        yield replica


@contextlib.contextmanager
def start_mongod(*arguments, folder=None):
    """Yield a direct connection to a server, and its host and port as text."""
    with contextlib.nullcontext(folder) if folder else make_folder() as data:
        host = f"127.0.0.1:{find_free_port()}"
        command = [fetch_program("mongod"), f"--dbpath={data}", f"--port={host.partition(':')[2]}", "--nounixsocket", *arguments]
        with (
            serve([*command, "--wiredTigerCacheSizeGB=0.25"], data, "Waiting for connections"),
            pymongo.MongoClient(host, directConnection=True) as client,
        ):
            yield client, host


def initiate_replica_set(primary, members):
    """Form the set `rs` of these members' settings. Only the first can be elected."""
    members = [{"_id": at, "priority": int(at == 0), **each} for at, each in enumerate(members)]
    primary.admin.command("replSetInitiate", {"_id": "rs", "members": members, "settings": {"heartbeatIntervalMillis": 500}})
    wait_until(lambda: primary.admin.command("hello")["isWritablePrimary"], 120)


def connect_s3(port):
    """Return a client of the store's administrator. Its attribute `locate` returns the URL of a bucket or a folder."""
    config = Config(proxies={}, retries={"total_max_attempts": 1}, request_checksum_calculation="when_required")
    keys = {"aws_access_key_id": "admin", "aws_secret_access_key": PASSWORD}
    client = boto3.client("s3", "us-east-1", endpoint_url=f"http://127.0.0.1:{port}", config=config, **keys)
    client.locate = lambda path: f"s3://admin:{PASSWORD}@{path}?endpoint=http://127.0.0.1:{port}"
    return client


@contextlib.contextmanager
def start_rclone(folder):
    """Serve a folder, whose subfolders are the buckets."""
    port = find_free_port()
    command = [fetch_program("rclone"), "--config", os.devnull, "serve", "s3", f"--addr=127.0.0.1:{port}", f"--auth-key=admin,{PASSWORD}"]
    with serve([*command, str(folder)], folder, "Starting s3 server"):
        yield connect_s3(port)


@contextlib.contextmanager
def start_minio(**settings):
    with make_folder() as folder:
        port = find_free_port()
        env = {"ROOT_USER": "admin", "ROOT_PASSWORD": PASSWORD, "UPDATE": "off", "BROWSER": "off", **settings}
        env = {f"MINIO_{name}": value for name, value in env.items()} | {"HOME": folder}
        with serve([fetch_program("minio"), "server", "data", f"--address=127.0.0.1:{port}"], folder, "API: http", env=env):
            yield connect_s3(port)
