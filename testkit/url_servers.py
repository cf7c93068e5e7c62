"""Starts real servers on loopback as an owner would run them: with TLS, existing data, an application's user and a read-only user.

Each `open_…` function is a context manager that takes the folder of `make_certificates` and yields a `System`.
"""

import contextlib
import json
import os
import signal
import subprocess
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple
from urllib.parse import quote

from testkit.programs import find_program, require_program
from testkit.servers import (
    NOBODY,
    find_free_port,
    make_folder,
    run_mariadb,
    run_postgres,
    run_rabbitmq,
    run_redis,
    serve,
    write_file,
)
from testkit.servers import PASSWORD as ADMIN_PASSWORD

PASSWORD = "p@ss/w0rd:Zq7#x"  # it needs escaping in a URL, in ~/.pgpass and in ~/.my.cnf
LOGIN = quote(PASSWORD, safe="")
POSTGRES_OBJECTS_SQL = "select oid::regclass::text from pg_class where oid > 16383 union select nspname from pg_namespace order by 1"
PGBOUNCER = find_program("pgbouncer")
NATS = find_program("nats-server")


class System(NamedTuple):
    """A running server.

    url            of the application's user, with the password; it verifies the certificate with ca.pem
    read_only_url  of a user who may not write; "" if there is none
    snapshot       returns all data and the names of all objects
    close_idle     returns a context manager in which the server closes the user's idle connections after a second; None if it cannot
    env            variables that the URL needs
    admin          executes a statement or command as the administrator
    """

    url: str
    read_only_url: str
    snapshot: Callable[[], Any]
    close_idle: Callable[[], Any] | None = None
    env: Mapping[str, str] = {}
    admin: Any = None


@contextlib.contextmanager
def make_certificates():
    """Yield a folder with ca.pem, other-ca.pem, and server.pem (only for the name localhost) and client.pem (for `app`) with their keys."""
    with make_folder() as folder:
        for name, subject in (("ca", "test CA"), ("other-ca", "another CA"), ("server", "localhost"), ("client", "app")):
            command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
            command += ["-subj", f"/CN={subject}", "-keyout", f"{name}.key", "-out", f"{name}.pem"]
            if name.endswith("ca"):
                command += ["-addext", "keyUsage=critical,keyCertSign"]
            else:
                command += ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
                command += ["-addext", f"subjectAltName=DNS:{subject}"]
            subprocess.run(command, cwd=folder, check=True, capture_output=True, **NOBODY)
        yield Path(folder)


def wait_until(condition, limit_s=60):
    """Poll until the function returns something true, and return that."""
    deadline = time.monotonic() + limit_s
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition was never met"
        time.sleep(0.05)
    return result


@contextlib.contextmanager
def _changed(execute, change, undo):
    execute(change)
    try:
        yield
    finally:
        execute(undo)


def ask_postgres(port, *statements, database="shop"):
    """Execute statements as the superuser, and return the last one's rows."""
    import psycopg

    with psycopg.connect(f"postgresql://postgres:{ADMIN_PASSWORD}@127.0.0.1:{port}/{database}", autocommit=True) as connection:
        cursor = [connection.execute(statement) for statement in statements][-1]
        return cursor.fetchall() if cursor.description else []


@contextlib.contextmanager
def open_postgres(certificates):
    """The user `app` may create tables only in the schema `work`, which is not on its search path. In `secure` it needs a certificate."""
    with run_postgres() as port:
        ((rules,),) = ask_postgres(port, "show hba_file", database="postgres")
        Path(rules).write_text("hostssl secure app all cert\n" + Path(rules).read_text())
        files = {"ssl_cert_file": "server.pem", "ssl_key_file": "server.key", "ssl_ca_file": "ca.pem"}
        ask_postgres(
            port,
            *(f"alter system set {name} = '{certificates / file}'" for name, file in files.items()),
            *(f"create user {user} password '{PASSWORD}'" for user in ("app", "reader")),
            *("create database shop", "create database secure owner app", "select pg_reload_conf()"),
            database="postgres",
        )

        def admin(*statements):
            return ask_postgres(port, *statements)

        admin("create schema work; grant all on schema work to app; create table work.things as select 7 as name")
        settings = "select setconfig::text from pg_db_role_setting union all select name || setting from pg_file_settings"
        location = f"localhost:{port}/shop?sslmode=verify-full&sslrootcert={certificates}/ca.pem"
        yield System(
            f"postgresql://app:{LOGIN}@{location}",
            f"postgresql://reader:{LOGIN}@{location}",
            lambda: [admin(POSTGRES_OBJECTS_SQL), admin("table work.things"), admin(settings)],
            lambda: _changed(admin, "alter user app set idle_session_timeout = '1s'", "alter user app reset all"),
            admin=admin,
        )


@contextlib.contextmanager
def run_pgbouncer(postgres_port, mode="transaction"):
    """Yield the port of a pooler. It has few sessions, and hands them out in turn."""
    with make_folder() as folder:
        port, users = find_free_port(), write_file(folder, "users", f'"app" "{PASSWORD}"\n')
        settings = f"listen_addr=127.0.0.1\nlisten_port={port}\nunix_socket_dir=\nauth_type=scram-sha-256\nauth_file={users}\n"
        pooling = f"pool_mode={mode}\ndefault_pool_size=4\nserver_round_robin=1\n"
        text = f"[databases]\nshop=host=127.0.0.1 port={postgres_port}\n[pgbouncer]\n{settings}{pooling}"
        with serve([require_program("pgbouncer"), write_file(folder, "pgbouncer.ini", text)], folder, "process up", **NOBODY):
            yield port


@contextlib.contextmanager
def run_standby(primary_port):
    """Yield the port of a streaming standby of that PostgreSQL."""
    with make_folder() as folder:
        port, program = find_free_port(), Path(require_program("postgres"))
        source = f"postgresql://postgres:{ADMIN_PASSWORD}@127.0.0.1:{primary_port}"
        subprocess.run(
            [program.with_name("pg_basebackup"), "-d", source, "-D", "data", "-RN", "-c", "fast"], cwd=folder, check=True, **NOBODY
        )
        command = [program, "-D", "data", "-p", str(port), "-h", "127.0.0.1", "-k", folder, "-F", "-l"]
        with serve(command, folder, "started streaming", signal.SIGQUIT, **NOBODY):
            yield port


def _list_mysql_tls(certificates):
    return [f"--ssl-ca={certificates}/ca.pem", f"--ssl-cert={certificates}/server.pem", f"--ssl-key={certificates}/server.key"]


def _prepare_mysql(scheme, port, certificates):
    import pymysql

    def admin(*statements):
        with pymysql.connect(host="127.0.0.1", port=port, user="app", password=ADMIN_PASSWORD, autocommit=True) as connection:
            cursor = connection.cursor()
            for statement in statements:
                cursor.execute(statement)
            return cursor.fetchall()

    for user, privileges in (
        ("clerk", "create, drop, select, insert, update, delete"),
        ("reader", "select"),
        ("hoarder", "create, insert"),
    ):
        admin(f"create user {user} identified by '{PASSWORD}' require ssl", f"grant {privileges} on shop.* to {user}")
    admin("create table shop.things as select 7 as name")
    objects = "select table_schema, table_name from information_schema.tables order by 1, 2"
    location = f"localhost:{port}/shop?ssl-mode=VERIFY_IDENTITY&ssl-ca={certificates}/ca.pem"
    return System(
        f"{scheme}://clerk:{LOGIN}@{location}",
        f"{scheme}://reader:{LOGIN}@{location}",
        lambda: [admin(objects), admin("show databases"), admin("select * from shop.things")],
        lambda: _changed(admin, "set global wait_timeout = 1", "set global wait_timeout = default"),
        admin=admin,
    )


@contextlib.contextmanager
def open_mariadb(certificates):
    """The user `clerk` may use only the database `shop`, and only with TLS. The user `hoarder` may create tables but not drop them."""
    with run_mariadb(*_list_mysql_tls(certificates)) as port:
        yield _prepare_mysql("mariadb", port, certificates)


@contextlib.contextmanager
def open_mysql(certificates, program):
    """Like `open_mariadb`, with MySQL's own `mysqld`."""
    with make_folder() as folder:
        port, common = find_free_port(), [program, "--no-defaults", f"--datadir={folder}/data", "--performance-schema=on"]
        subprocess.run([*common, "--initialize-insecure"], cwd=folder, check=True, capture_output=True, **NOBODY)
        setup = f"CREATE DATABASE shop;\nCREATE USER app IDENTIFIED BY '{ADMIN_PASSWORD}';\nGRANT ALL ON *.* TO app WITH GRANT OPTION;\n"
        listening = [f"--port={port}", "--bind-address=127.0.0.1", f"--socket={folder}/socket", "--mysqlx=off"]
        command = [*common, *listening, f"--init-file={write_file(folder, 'setup.sql', setup)}", *_list_mysql_tls(certificates)]
        with serve(command, folder, "ready for connections", **NOBODY):
            yield _prepare_mysql("mysql", port, certificates)


@contextlib.contextmanager
def open_redis(certificates, tls=False):
    """The user `app` may use only the keys of runs. The URL selects database 2."""
    import redis

    tls_port, files = find_free_port(), {"ca-cert": "ca.pem", "cert": "server.pem", "key": "server.key"}
    arguments = [word for name, file in files.items() for word in (f"--tls-{name}-file", str(certificates / file))]
    with run_redis("--tls-port", str(tls_port), *arguments) as port, redis.Redis("127.0.0.1", port, 2, ADMIN_PASSWORD) as client:

        def admin(command):
            return client.execute_command(*command.split())

        admin(f"ACL SETUSER app on >{PASSWORD} ~splitbrain:* +@all -@admin -@dangerous +info +role")
        admin(f"ACL SETUSER reader on >{PASSWORD} ~* +@all -@write")
        admin("MSET basket 7 splitbrain:mine 8")
        client_files = f"ssl_certfile={certificates}/client.pem&ssl_keyfile={certificates}/client.key"
        location = f"localhost:{tls_port}/2?ssl_ca_certs={certificates}/ca.pem&{client_files}" if tls else f"127.0.0.1:{port}/2"
        yield System(
            *(f"redis{'s' * tls}://{user}:{LOGIN}@{location}" for user in ("app", "reader")),
            lambda: [{key: client.dump(key) for key in client.scan_iter()}, list(client.info("keyspace")), client.config_get("*")],
            lambda: _changed(admin, "CONFIG SET timeout 1", "CONFIG SET timeout 0"),
            admin=admin,
        )


@contextlib.contextmanager
def open_rabbitmq(certificates):
    """The user `app` may use only the queues of runs, in the virtual host `shop`."""
    with make_folder() as folder:
        own, port, http_port = r"^splitbrain\.", find_free_port(), find_free_port()
        permissions = {"app": (own, r"^amq\.default$", own), "reader": ("^$", "^$", ".*"), "admin": (".*", ".*", ".*")}
        definitions = {
            "vhosts": [{"name": "shop"}],
            "users": [{"name": user, "password": PASSWORD, "tags": "administrator" * (user == "admin")} for user in permissions],
            "permissions": [
                {"user": user, "vhost": "shop", **dict(zip(("configure", "write", "read"), each))} for user, each in permissions.items()
            ],
            "queues": [{"name": "orders", "vhost": "shop", "durable": True, "auto_delete": False, "arguments": {}}],
        }
        files = {"cacertfile": "ca.pem", "certfile": "server.pem", "keyfile": "server.key"}
        config = (
            f"load_definitions = {write_file(folder, 'definitions.json', json.dumps(definitions))}\nlisteners.ssl.1 = 127.0.0.1:{port}\n"
        )
        config += f"management.tcp.ip = 127.0.0.1\nmanagement.tcp.port = {http_port}\n"
        config += "".join(f"ssl_options.{name} = {certificates / file}\n" for name, file in files.items())

        def snapshot():
            import requests

            with requests.Session() as session:
                session.trust_env = False
                return session.get(f"http://127.0.0.1:{http_port}/api/queues?columns=name", auth=("admin", PASSWORD), timeout=30).json()

        with run_rabbitmq(config, "rabbitmq_management"):
            yield System(
                *(f"amqps://{user}:{LOGIN}@localhost:{port}/shop?cacertfile={certificates}/ca.pem" for user in ("app", "reader")), snapshot
            )


@contextlib.contextmanager
def open_nats(certificates):
    """The server requires TLS, whose CA is given by NATS_CA."""
    import asyncio
    import ssl

    import nats

    async def list_streams():
        context = ssl.create_default_context(cafile=certificates / "ca.pem")
        async with await nats.connect(f"tls://localhost:{port}", user="app", password=PASSWORD, tls=context) as connection:
            await connection.jetstream().add_stream(name="orders", subjects=["orders"])
            return [(each.config.name, each.state.messages) for each in await connection.jetstream().streams_info()]

    with make_folder() as folder:
        port, reader = (
            find_free_port(),
            {"user": "reader", "password": PASSWORD, "permissions": {"publish": {"deny": "$JS.API.STREAM.CREATE.>"}}},
        )
        config = {
            "listen": f"127.0.0.1:{port}",
            "jetstream": {"store_dir": folder},
            "tls": {"cert_file": f"{certificates}/server.pem", "key_file": f"{certificates}/server.key"},
            "authorization": {"users": [{"user": "app", "password": PASSWORD}, reader]},
        }
        command = [require_program("nats-server"), "-c", write_file(folder, "nats.conf", json.dumps(config, indent=1))]
        with serve(command, folder, "Server is ready"):
            urls = (f"nats://{user}:{LOGIN}@localhost:{port}" for user in ("app", "reader"))
            yield System(*urls, lambda: asyncio.run(list_streams()), env={"NATS_CA": f"{certificates}/ca.pem"})


@contextlib.contextmanager
def open_mongodb(certificates, program):
    """A replica set of one member that requires TLS. The user `app` may read and write only the database `shop`."""
    import pymongo

    with make_folder() as folder:
        port, key_file = find_free_port(), write_file(folder, "key", "replicasetkey")
        os.chmod(key_file, 0o600)
        both = write_file(folder, "server.pem", (certificates / "server.pem").read_text() + (certificates / "server.key").read_text())
        tls = ["--tlsMode=requireTLS", f"--tlsCertificateKeyFile={both}", f"--tlsCAFile={certificates}/ca.pem"]
        command = [program, f"--dbpath={folder}", f"--port={port}", "--nounixsocket", "--replSet=rs", f"--keyFile={key_file}", *tls]
        with serve(
            [*command, "--tlsAllowConnectionsWithoutCertificates", "--wiredTigerCacheSizeGB=0.25"], folder, "Waiting for connections"
        ):
            location = f"localhost:{port}/shop?tls=true&tlsCAFile={certificates}/ca.pem"
            with pymongo.MongoClient(f"mongodb://{location}", directConnection=True) as client:
                client.admin.command("replSetInitiate", {"_id": "rs", "members": [{"_id": 0, "host": f"localhost:{port}"}]})
                wait_until(lambda: client.admin.command("hello")["isWritablePrimary"])
                client.admin.command("createUser", "root", pwd=ADMIN_PASSWORD, roles=["root"])
            with pymongo.MongoClient(f"mongodb://root:{ADMIN_PASSWORD}@{location}&authSource=admin", directConnection=True) as client:
                for user, role in (("app", "readWrite"), ("reader", "read")):
                    client.shop.command("createUser", user, pwd=PASSWORD, roles=[role])
                client.shop.things.insert_one({"_id": 7})
                yield System(
                    *(f"mongodb://{user}:{LOGIN}@{location}" for user in ("app", "reader")),
                    lambda: [client.list_database_names(), client.shop.list_collection_names(), list(client.shop.things.find())],
                )


@contextlib.contextmanager
def open_s3(certificates, program):
    """SeaweedFS with the bucket `shop`, whose CA is given by AWS_CA_BUNDLE."""
    import boto3
    from botocore.config import Config

    with make_folder() as folder:
        ports = {f"{name}.port{kind}": find_free_port() for name in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")}
        actions = {"admin": ["Admin", "Read", "List", "Write"], "app": ["Read:shop", "List:shop", "Write:shop"], "reader": ["Read", "List"]}
        users = [
            {"name": user, "credentials": [{"accessKey": user, "secretKey": PASSWORD}], "actions": each} for user, each in actions.items()
        ]
        command = [program, "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-volume.max=50", "-s3"]
        command += [f"-{name}={port}" for name, port in ports.items()] + ["-master.volumeSizeLimitMB=64", "-s3.port.iceberg=0"]
        command += [f"-s3.config={write_file(folder, 'users.json', json.dumps({'identities': users}))}"]
        command += [f"-s3.cert.file={certificates}/server.pem", f"-s3.key.file={certificates}/server.key"]
        with serve(command, folder, "Start Seaweed S3 API Server"):
            endpoint, ca = f"https://localhost:{ports['s3.port']}", f"{certificates}/ca.pem"
            keys = {"aws_access_key_id": "admin", "aws_secret_access_key": PASSWORD}
            client = boto3.client("s3", "us-east-1", endpoint_url=endpoint, verify=ca, config=Config(proxies={}), **keys)
            client.create_bucket(Bucket="shop")
            client.put_object(Bucket="shop", Key="basket", Body=b"7")

            def snapshot():
                listings = [client.list_objects_v2(Bucket="shop", Delimiter=delimiter) for delimiter in ("", "/")]
                return [client.list_buckets()["Buckets"], *((each["Contents"], each.get("CommonPrefixes")) for each in listings)]

            yield System(
                *(f"s3://{user}:{LOGIN}@shop?endpoint={endpoint}" for user in ("app", "reader")), snapshot, env={"AWS_CA_BUNDLE": ca}
            )


@contextlib.contextmanager
def open_consul(certificates, program):
    """One agent with ACLs and without TLS. The application's token may write keys and sessions."""
    import requests

    with make_folder() as folder, requests.Session() as session:
        ports = {name: find_free_port() for name in ("http", "server", "serf_lan")} | dict.fromkeys(("dns", "serf_wan", "grpc"), -1)
        acl = {"enabled": True, "default_policy": "deny", "tokens": {"master": ADMIN_PASSWORD}}
        config = write_file(folder, "consul.json", json.dumps({"ports": ports, "acl": acl, "disable_update_check": True}))
        session.trust_env, session.headers["X-Consul-Token"] = False, ADMIN_PASSWORD

        def admin(method, path, body=None):
            response = session.request(method, f"http://127.0.0.1:{ports['http']}/v1/{path}", json=body, timeout=30)
            return response.ok and response.json()

        def create_token(name, rules):
            wait_until(lambda: admin("PUT", "acl/policy", {"Name": name, "Rules": rules}))
            token = admin("PUT", "acl/token", {"Policies": [{"Name": name}]})["SecretID"]
            return f"consul://:{token}@127.0.0.1:{ports['http']}"

        with serve([program, "agent", "-dev", "-bind=127.0.0.1", f"-config-file={config}"], folder, "cluster leadership acquired"):
            rules = 'key_prefix "" {{ policy = "{0}" }} session_prefix "" {{ policy = "{0}" }}'
            urls = [create_token(policy, rules.format(policy)) for policy in ("write", "read")]
            admin("PUT", "kv/basket", 7)
            yield System(*urls, lambda: [admin("GET", "kv/?recurse"), admin("GET", "session/list")])


@contextlib.contextmanager
def open_opensearch(certificates, program):
    """One node, started as the target starts it. It has neither logins nor TLS, since conda-forge's build lacks the security plug-in."""
    import requests

    from splitbrain import Node
    from splitbrain.targets.opensearch.start import build_service

    with make_folder() as folder, requests.Session() as session:
        node, port, session.trust_env = Node("n1", 0), find_free_port(), False
        answers = {"data": folder, "conf": folder, "listen": "127.0.0.1", "address": "127.0.0.1", "program": program}
        site = SimpleNamespace(nodes=[node], **{name: lambda _, answer=answer: answer for name, answer in answers.items()})
        service = build_service(node, site, {"heap_mb": 512})
        settings = json.loads(service.files["opensearch.yml"]) | {"http.port": port, "transport.port": find_free_port()}
        for name, text in {**service.files, "opensearch.yml": json.dumps(settings)}.items():
            write_file(folder, name, text)
        with serve(service.argv, folder, "] started"):
            address = f"http://127.0.0.1:{port}"
            session.put(f"{address}/things/_doc/7", json={"name": 7}, timeout=60).raise_for_status()
            paths = ("_cat/indices?h=index&s=index&expand_wildcards=all", "things/_doc/7", "_cluster/settings")
            yield System(
                f"opensearch://127.0.0.1:{port}", "", lambda: [session.get(f"{address}/{path}", timeout=60).text for path in paths]
            )
