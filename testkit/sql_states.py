"""Whole dumps of a SQL server by its own programs, and a random workload with checkpoints and jumps that is compared with them."""

import functools
import os
import re
import subprocess
from collections import Counter

from splitbrain.harness.apps.recording.state.programs import Exit
from splitbrain.harness.apps.recording.state.restorable import Site
from splitbrain.harness.clusters.install.recipes import conda_environment
from splitbrain.harness.core.protocols.recipe import Recipe
from splitbrain.targets.mysql.start import VERSIONS
from testkit import servers
from testkit.sql_changes import apply_changes, build_server, choose_statement, count_rows


def build_site(target, port, is_inside=lambda _: True, **login):
    return Site("db", lambda: build_server(target, port, **login), is_inside, lambda paths: None, run_program, "db")


@functools.cache
def install_mysql_clients():
    return conda_environment(Recipe(conda=(f"mysql-client={VERSIONS[-1]}",)), False, print) / "bin"


def run_program(argv, env, write, stdin=()):
    """The `RunProgram` of a server on this machine. Debian's `mysql` and `mysqldump` are MariaDB's, so conda-forge's are used."""
    program = install_mysql_clients() / argv[0] if argv[0] in ("mysql", "mysqldump") else argv[0]
    try:
        done = subprocess.run([program, *argv[1:]], env={"PATH": os.environ["PATH"], **env}, input=b"".join(stdin), capture_output=True)
    except FileNotFoundError:
        return Exit(127)
    write(done.stdout)
    return Exit(done.returncode, done.stderr.decode(errors="replace"))


def run_client(target, port, program, *arguments, script=b""):
    """Return the output of one of the server's client programs."""
    if target == "postgres":
        login = [os.path.join(os.path.dirname(servers.PROGRAMS[target]), program), "-Upostgres", f"-p{port}"]
    else:
        login = [program, "--no-defaults", "-uapp", f"-P{port}", "--max-allowed-packet=1G"]
    env = {"PATH": os.environ["PATH"], "PGPASSWORD": servers.PASSWORD, "MYSQL_PWD": servers.PASSWORD}
    done = subprocess.run([*login, "-h127.0.0.1", *arguments], env=env, input=script, capture_output=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def dump(target, port):
    """Return the lines of a dump of the database `shop`, with its schema and counters. Each row is a line that names its table."""
    if target == "mariadb":
        options = ["--skip-extended-insert", "--skip-comments", "--hex-blob", "--single-transaction", "--databases", "shop", "other"]
        return Counter(run_client(target, port, "mariadb-dump", *options).splitlines())
    lines, table = Counter(), b""
    for line in run_client(target, port, "pg_dump", "shop").splitlines():
        table = line if line.startswith(b"COPY ") else table
        if not re.match(rb"\\(un)?restrict ", line):
            lines[table, line] += 1
    return lines


def dump_server(product, port):
    """Return the lines of a dump of the whole server, with its accounts. Each is counted with the database and table that it is in."""
    if product == "postgres":
        text = run_client(product, port, "pg_dumpall")
    else:
        program = install_mysql_clients() / "mysqldump" if product == "mysql" else "mariadb-dump"
        options = ["--set-gtid-purged=OFF", "--users"] if product == "mysql" else ["--system=users"]
        options += ["--skip-extended-insert", "--skip-comments", "--hex-blob", "--routines", "--events", "--databases"]
        databases = set(run_client(product, port, "mariadb", "-Ne", "SHOW DATABASES").splitlines())
        databases -= {b"mysql", b"sys", b"information_schema", b"performance_schema"}
        text = run_client(product, port, program, *options, *sorted(databases))
    lines, database, table = Counter(), b"", b""
    for line in text.splitlines():
        database = line if line.startswith((b"\\connect ", b"USE ")) else database
        table = line if line.startswith((b"COPY ", b"CREATE TABLE ")) else table
        if not re.match(rb"\\(un)?restrict ", line):
            lines[database, table, line] += 1
    return lines


def check_jumps(rng, state, run, take_dump, tables, steps, chores, sees_all):
    """Mix writes and chores with checkpoints and restores, and compare each restore with a dump. Return the number of restores."""
    dumps, restores, rows, is_exact = [take_dump()], 0, count_rows(run, tables), sees_all
    for step in range(steps):
        if (draw := rng.random()) < 0.06:
            state.save(len(dumps))
            dumps.append(take_dump())
        elif draw < 0.11:
            state.restore(checkpoint := rng.randrange(len(dumps)))
            assert take_dump() == dumps[checkpoint], (step, checkpoint)
            restores, rows, is_exact = restores + 1, count_rows(run, tables), sees_all
        elif draw < 0.2:
            changes = state.take_changes()
            if is_exact:
                apply_changes(rows, changes)
                assert +rows == count_rows(run, tables), step
        elif draw < 0.215:
            run(rng.choice(chores))
            is_exact = False
        else:
            try:
                run(choose_statement(rng, tables, 0, 1, keys=25))
            except Exception as error:  # a duplicate key or a missing parent
                if type(error).__mro__[1].__name__ != "IntegrityError" and type(error).__name__ != "IntegrityError":
                    raise
    assert state.finish() == [] and take_dump() == dumps[0]
    return restores
