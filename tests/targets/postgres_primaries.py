"""Queries a real PostgreSQL on loopback, and copies it for a standby."""

import contextlib
import os
import subprocess

import psycopg

from testkit.programs import require_program
from testkit.servers import NOBODY, PASSWORD, make_folder


def format_url(port, user="postgres"):
    return f"postgresql://{user}:{PASSWORD}@127.0.0.1:{port}/postgres?sslmode=disable"


def ask(port, statement):
    with psycopg.connect(format_url(port), autocommit=True) as connection:
        cursor = connection.execute(statement)
        return cursor.fetchall() if cursor.description else []


@contextlib.contextmanager
def copy_primary(port):
    """Yield a folder with a base backup."""
    with make_folder() as folder:
        program = os.path.join(os.path.dirname(require_program("postgres")), "pg_basebackup")
        command = [program, "-d", format_url(port), "-D", "data", "-R", "-c", "fast", "--no-sync"]
        subprocess.run(command, cwd=folder, check=True, capture_output=True, **NOBODY)
        yield folder
