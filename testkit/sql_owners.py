"""Starts SQL servers with an owner's replication, and inspects or tests them by URL.

Everywhere the database `shop` has the table `orders`, and the user `clerk` has no privileges outside it.
"""

import asyncio
import contextlib
import functools
import os
import shutil
import subprocess
import sys

from splitbrain.harness.clusters.install.recipes import conda_environment
from splitbrain.harness.clusters.url.site import UrlSite
from splitbrain.harness.core.decisions.target_loading import create_target_for_urls, find_target_for_url, load_target_class
from splitbrain.harness.core.protocols.recipe import Recipe
from splitbrain.targets.mysql.start import VERSIONS
from testkit.servers import PASSWORD, find_free_port, make_folder, run_mariadb, run_postgres, serve, write_file
from testkit.url_servers import ask_postgres, wait_until

SHORT_RUN = ("--yes", "--rate", "200", "--time-limit", "3", "--healthy", "1", "--nemesis", "none", "--no-html")
ADMIN_SQL = f"CREATE DATABASE shop;\nCREATE USER app IDENTIFIED BY '{PASSWORD}';\nGRANT ALL ON *.* TO app WITH GRANT OPTION;\n"


def make_target(*urls, **options):
    """Return the target for these URLs, and its site in the run 5b117b."""
    target = create_target_for_urls(load_target_class(find_target_for_url(urls[0])), options, urls)
    return target, UrlSite(target, "5b117b")


def survey(*urls, **options):
    target, site = make_target(*urls, **options)
    return asyncio.run(target.survey(site))


def call(folder, *arguments):
    """Return a command's exit code, and its output with all white space as single spaces."""
    command, env = [sys.executable, "-P", "-m", "splitbrain", *arguments], os.environ | {"XDG_STATE_HOME": str(folder / "state")}
    done = subprocess.run(
        command, cwd=folder, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    return done.returncode, " ".join(done.stdout.split())


@contextlib.contextmanager
def changed(admin, change, undo):
    """Execute the statements `change` before the block, and `undo` after it."""
    admin(*change)
    try:
        yield
    finally:
        admin(*undo)


class PostgresShop:
    """A server on which `clerk` owns `shop`. The database `copy` has the same table, for a subscription."""

    def __init__(self, port):
        self.port, self.url = port, f"postgresql://clerk:{PASSWORD}@127.0.0.1:{port}/shop"
        self.admin, self.copy = functools.partial(ask_postgres, port), functools.partial(ask_postgres, port, database="copy")
        databases = ("create database shop owner clerk", "create database copy")
        ask_postgres(port, f"create user clerk password '{PASSWORD}'", *databases, database="postgres")
        for ask in (self.admin, self.copy):
            ask("create table orders (id int primary key)", "alter table orders owner to clerk")

    @contextlib.contextmanager
    def subscribed(self, what):
        """Let `copy` subscribe to a publication of `shop`, such as one for "all tables"."""
        source = f"host=127.0.0.1 port={self.port} dbname=shop user=postgres password={PASSWORD}"
        self.admin(
            "truncate orders", f"create publication feed for {what}", "select pg_create_logical_replication_slot('feed', 'pgoutput')"
        )
        subscribe = f"create subscription feed connection '{source}' publication feed with (create_slot = false, copy_data = false)"
        try:
            with changed(self.copy, ["truncate orders", subscribe], ["drop subscription feed"]):
                wait_until(lambda: self.admin("select 1 from pg_replication_slots where slot_name = 'feed' and active"))
                yield
        finally:
            self.admin("drop publication feed")


@contextlib.contextmanager
def open_postgres_shop():
    with run_postgres("--wal_level=logical", "--wal_retrieve_retry_interval=100ms") as port:
        yield PostgresShop(port)


def ask_mysql(port, *statements, user="app"):
    """Execute statements, by default as the administrator, and return the last one's rows."""
    import pymysql

    with pymysql.connect(host="127.0.0.1", port=port, user=user, password=PASSWORD, autocommit=True) as connection:
        cursor = connection.cursor()
        for statement in statements:
            cursor.execute(statement)
        return list(cursor.fetchall())


@contextlib.contextmanager
def prepare_mysql():
    """Yield a function like `run_mariadb` for conda-forge's MySQL. Its servers copy one data folder, since making one is slow."""
    program = conda_environment(Recipe(conda=(f"mysql-server={VERSIONS[-1]}",)), False, print) / "bin/mysqld"
    common = [program, "--no-defaults", "--innodb-redo-log-capacity=8M", "--skip-innodb-doublewrite", "--performance-schema=off"]
    common += ["--innodb-flush-log-at-trx-commit=0", "--sync-binlog=0", *(["--user=root"] if os.geteuid() == 0 else [])]

    @contextlib.contextmanager
    def run_mysql(*arguments):
        with make_folder() as folder:
            shutil.copytree(f"{template}/data", f"{folder}/data", ignore=shutil.ignore_patterns("auto.cnf"))
            port, setup = find_free_port(), write_file(folder, "setup.sql", ADMIN_SQL)
            listening = [f"--port={port}", "--bind-address=127.0.0.1", f"--socket={folder}/socket", "--mysqlx=off"]
            with serve(
                [*common, f"--datadir={folder}/data", *listening, f"--init-file={setup}", *arguments], folder, "ready for connections"
            ):
                yield port

    with make_folder() as template:
        subprocess.run([*common, f"--datadir={template}/data", "--initialize-insecure"], cwd=template, check=True, capture_output=True)
        yield run_mysql


class MysqlShop:
    """A MariaDB or MySQL with an empty binary log. `admin_url` has all privileges, and names no database."""

    def __init__(self, product, port):
        self.product, self.port, self.admin = product, port, functools.partial(ask_mysql, port)
        self.url, self.admin_url = f"{product}://clerk:{PASSWORD}@127.0.0.1:{port}/shop", f"{product}://app:{PASSWORD}@127.0.0.1:{port}"
        self.word = "slave" if product == "mariadb" else "replica"
        self.admin(f"create user clerk identified by '{PASSWORD}'", "grant all on shop.* to clerk")
        self.admin(
            "create table shop.orders (id int primary key)", "reset master" if product == "mariadb" else "reset binary logs and gtids"
        )

    def follow(self, source, name=""):
        """Become a replica of another server. `name` is that of the connection or channel."""
        login = f"_host = '127.0.0.1', {{0}}_port = {source.port}, {{0}}_user = 'app', {{0}}_password = '{PASSWORD}'"
        if self.product == "mariadb":
            self.admin(f"change master '{name}' to master{login.format('master')}, master_use_gtid = slave_pos", "start all slaves")
        else:
            options = "get_source_public_key = 1, require_table_primary_key_check = on"
            self.admin(f"change replication source to source{login.format('source')}, {options} for channel '{name}'", "start replica")

    def list_objects(self):
        tables = "select table_schema, table_name from information_schema.tables where table_schema rlike 'shop|splitbrain' order by 1, 2"
        return [self.admin("show databases"), self.admin(tables)]


@contextlib.contextmanager
def open_mysql_shops(product, *flags):
    """Yield a server with a binary log for each list of flags."""
    with contextlib.ExitStack() as stack:
        run = run_mariadb if product == "mariadb" else stack.enter_context(prepare_mysql())
        common = ["--log-bin=binlog", "--binlog-format=row", *(["--gtid-mode=on", "--enforce-gtid-consistency"] * (product == "mysql"))]
        yield [MysqlShop(product, stack.enter_context(run(*common, f"--server-id={at + 1}", *own))) for at, own in enumerate(flags)]
