"""A compose project with PostgreSQL or MariaDB, whose application keeps a balance in memory and writes it through."""

import contextlib
import json
import os
import shlex
import subprocess
from collections import Counter

from splitbrain.harness.clusters.docker.compose.compose_program import choose_program
from testkit.harness.market import list_containers, start_project

DOCKERFILE = """FROM debian:bookworm-slim
RUN apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends python3 {} && rm -rf /var/lib/apt/lists/*
RUN install -d -m 777 /data
"""
APP = """import http.server, os, {driver}
def connect():
    return {driver}.connect(host="db", password="wallet-secret", autocommit=True, {login})
if os.path.exists("/tmp/reset"):
    connect().cursor().execute("TRUNCATE customers")
balance = connection = None
class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        global balance, connection
        try:
            connection = connection or connect()
            cursor = connection.cursor()
            if balance is None:
                cursor.execute("SELECT balance FROM wallets")
                balance = cursor.fetchone()[0]
            cursor.execute(f"UPDATE wallets SET balance = {{balance + 5}}")
            balance += 5
            self.send_response(200)
        except Exception:
            connection = None
            self.send_response(500)
        self.send_header("Content-Length", "0")
        self.end_headers()
http.server.HTTPServer(("", 8000), Handler).serve_forever()
"""
SERVERS = {
    "postgres": {
        "packages": "postgresql python3-psycopg",
        "app": APP.format(driver="psycopg", login="user='postgres'"),
        "user": "postgres",
        "environment": {"POSTGRES_PASSWORD": "wallet-secret", "PGDATA": "/data/db"},
        "start": """cd /usr/lib/postgresql/15/bin
[ -d /data/db ] || { ./initdb -N -E UTF8 --auth-host scram-sha-256 --pwfile <(echo wallet-secret)
  echo host all all all scram-sha-256 >> /data/db/pg_hba.conf; }
exec ./postgres -h 0.0.0.0""",
        "client": "psql -qAt -c",
        "dump": "pg_dumpall | grep -v restrict",
    },
    "mariadb": {
        "packages": "mariadb-server python3-pymysql",
        "app": APP.format(driver="pymysql", login="user='root', database='shop'"),
        "user": "mysql",
        "environment": {"MARIADB_ROOT_PASSWORD": "wallet-secret", "MARIADB_DATABASE": "shop"},
        "start": """[ -d /data/db ] || mariadb-install-db --datadir=/data/db --skip-test-db --auth-root-socket-user=mysql
echo "CREATE DATABASE IF NOT EXISTS shop;
GRANT ALL ON *.* TO root IDENTIFIED BY 'wallet-secret' WITH GRANT OPTION;" > /tmp/init.sql
exec mariadbd --no-defaults --datadir=/data/db --socket=/tmp/socket --skip-name-resolve --init-file=/tmp/init.sql""",
        "client": "mariadb -S /tmp/socket -N shop -e",
        "dump": "mariadb-dump -S /tmp/socket --skip-comments --skip-extended-insert --databases shop",
    },
}
COMMANDS = {  # for the scripts that stand for a user's tests
    "compose": 'exec {compose} "$@"',
    "sql": 'exec docker exec {db} {client} "$1"',
    "ready": """for _ in $(seq 200); do
  sql 'SELECT 1' && docker exec {web} bash -c ': < /dev/tcp/127.0.0.1/8000' && exit; sleep 0.2
done >/dev/null 2>&1; exit 1""",
    "topup": """address=$(docker inspect -f '{{{{range .NetworkSettings.Networks}}}}{{{{.IPAddress}}}}{{{{end}}}}' {web})
exec curl -fsS --noproxy '*' -X POST http://$address:8000/topup""",
}
SCHEMA = """CREATE TABLE wallets (id int PRIMARY KEY, balance int); INSERT INTO wallets VALUES (1, 0);
CREATE TABLE customers (name text); INSERT INTO customers VALUES ('one'), ('two'), ('three');
CREATE TABLE schema_migrations (v int PRIMARY KEY); INSERT INTO schema_migrations VALUES (1)"""


class Wallet:
    """The running project. Scripts in its `folder` have the COMMANDS, and a state folder of their own."""

    def __init__(self, target, name, folder):
        self.target, self.name, self.folder = target, name, folder
        self.db, self.web = (list_containers(name, service)[0] for service in ("db", "web"))
        compose = shlex.join([*choose_program(), "-p", name, "-f", str(folder / "compose.yaml")])
        for command, script in COMMANDS.items():
            text = script.format(compose=compose, db=self.db, web=self.web, client=SERVERS[target]["client"])
            (folder / command).write_text(f"#!/bin/sh\n{text}\n")
            (folder / command).chmod(0o755)

    def run(self, *argv):
        env = {**os.environ, "PATH": f"{self.folder}:{os.environ['PATH']}", "XDG_STATE_HOME": str(self.folder / "state")}
        return subprocess.run(argv, cwd=self.folder, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=400)

    def call(self, *argv):
        done = self.run(*argv)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.strip()

    def dump(self):
        return Counter(self.call("docker", "exec", self.db, "sh", "-c", SERVERS[self.target]["dump"]).splitlines())

    def list_copies(self):
        return list(self.folder.glob("state/splitbrain/snapshots/*"))


@contextlib.contextmanager
def start_wallet(target, folder):
    server = SERVERS[target]
    (folder / "image").mkdir()
    (folder / "image" / "Dockerfile").write_text(DOCKERFILE.format(server["packages"]))
    image = {"build": "image", "image": f"splitbrain-test/wallet-{target}"}
    settings = {"user": server["user"], "environment": server["environment"], "volumes": ["data:/data"]}
    services = {
        "web": {**image, "command": ["python3", "-c", server["app"]]},
        "db": {**image, **settings, "command": ["bash", "-c", server["start"]]},
    }
    (folder / "compose.yaml").write_text(json.dumps({"services": services, "volumes": {"data": {}}}))
    with start_project("", folder) as name:
        wallet = Wallet(target, name, folder)
        wallet.call("ready")
        wallet.call("sql", SCHEMA)
        yield wallet
