"""A compose project with one bug, which writes to PostgreSQL, Redis, a volume and an open SQLite file; and ways to run the command."""

import contextlib
import json
import os
import pty
import select
import subprocess
import sys
from pathlib import Path

from testkit.harness.market import FOLDER, list_containers, run_docker, start_project

PASSWORD = "correct-horse-battery"
SERVE = """import http.server, os, secrets, sqlite3, psycopg, redis
os.makedirs('/notes', exist_ok=True)
notes = sqlite3.connect('/notes/notes.db', isolation_level=None, check_same_thread=False)
notes.execute('CREATE TABLE IF NOT EXISTS notes (n)')

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == '/socket':
            self.wfile.write(b'HTTP/1.1 101 OK\\r\\nConnection: Upgrade\\r\\nUpgrade: websocket\\r\\n\\r\\n')
            self.wfile.write(self.rfile.readline())
        else:
            self.answer(b'')

    def do_POST(self):
        body = self.rfile.read(int(self.headers['Content-Length']))
        with psycopg.connect(os.environ['DATABASE_URL'], autocommit=True) as db:
            if self.path == '/deposit':
                [balance] = db.execute('SELECT balance FROM wallets').fetchone()
                db.execute('UPDATE wallets SET balance = %s', [balance + 1])
                redis.Redis('redis').set('last', 'deposit', ex=9999)
                with open('/uploads/receipts', 'ab') as file:
                    file.write(body)
            elif self.path == '/upload':
                db.execute('INSERT INTO products (price, stock) VALUES (1, %s)', [len(body)])
            else:
                notes.execute('INSERT INTO notes VALUES (1)')
        self.answer(b'%d' % len(body))

    def answer(self, body):
        self.wfile.write(b'HTTP/1.0 200 OK\\r\\nContent-Length: %d\\r\\n\\r\\n%s' % (len(body), body))

http.server.ThreadingHTTPServer(('', 8000), Handler).serve_forever()
"""
PSQL = "PGPASSWORD=market-password {} -h 127.0.0.1 -U market market"
FILES = "find /uploads /notes -type f -printf '%p %m %U %T@ ' -exec sha256sum {} ';' | sort"
KEYS = "for key in $(redis-cli keys '*' | sort); do echo $key; redis-cli get $key; redis-cli pexpiretime $key; done"
POSTGRES = {
    "build": str(FOLDER / "postgres"),
    "environment": {"POSTGRES_USER": "market", "POSTGRES_PASSWORD": "market-password", "POSTGRES_DB": "market"},
}
REDIS = {"build": str(FOLDER / "redis"), "stop_signal": "SIGKILL"}
WEB = {
    "build": str(FOLDER / "app"),
    "user": "root",
    "command": ["python3", "-c", SERVE],
    "stop_signal": "SIGKILL",
    "environment": {"DATABASE_URL": "postgresql://market:market-password@postgres/market"},
}


class Project:
    """A running project."""

    def __init__(self, name):
        self.name = name
        self.run = ["run", "--compose", name, "--yes-outside", "--allow-faults=kill"]

    def execute(self, service, script):
        return run_docker("exec", list_containers(self.name, service)[0], "sh", "-c", script)

    def inspect(self, service, template):
        return run_docker("inspect", "-f", template, list_containers(self.name, service)[0])

    def find_address(self, service):
        return self.inspect(service, "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}")

    def query(self, sql):
        return self.execute("postgres", f'{PSQL.format("psql -At")} -c "{sql}"')

    def dump(self):
        """Return every row and sequence, every key with its deadline, and every file's digest, mode, owner and time."""
        rows = self.execute("postgres", f"{PSQL.format('pg_dump')} | grep -v restrict")
        return sorted(rows.splitlines()), self.execute("redis", KEYS), self.execute("web", FILES)

    def post(self, *paths):
        """Return a command that sends the password to each path."""
        urls = (f"http://{self.find_address('web')}:8000/{path}" for path in paths)
        return ["curl", "-fsS", "--noproxy", "*", "-m", "60", "-d", f"user=ann&password={PASSWORD}", *urls]


@contextlib.contextmanager
def start(folder, services, **rest):
    folder.mkdir(exist_ok=True)
    (folder / "compose.yaml").write_text(json.dumps({"services": services, **rest}))
    with start_project("none", folder) as name:
        yield Project(name)


def build_command(words, prelude=""):
    """Return the command `splitbrain WORDS`, in whose process `prelude` runs first."""
    return [sys.executable, "-P", "-c", f"{prelude}\nimport runpy; runpy.run_module('splitbrain', run_name='__main__')", *words]


def run_command(*words, prelude=""):
    """Return the exit code and the output of the command, without a terminal."""
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    done = subprocess.run(build_command(words, prelude), text=True, timeout=240, start_new_session=True, **streams)
    print(done.stdout)
    assert "Traceback" not in done.stdout
    return done.returncode, done.stdout


class Terminal:
    """The command in the foreground of a terminal. `text` is what it has shown."""

    def __init__(self, *words):
        self._master, slave = pty.openpty()
        command, env = ["setsid", "--ctty", "--wait", *build_command(words)], os.environ | {"TERM": "dumb", "COLUMNS": "400"}
        self._process, self.text = subprocess.Popen(command, stdin=slave, stdout=slave, stderr=slave, env=env), ""
        os.close(slave)

    def wait_for(self, words):
        while words not in self.text:
            assert self._read(), f"it ended without {words!r}"

    def type(self, keys):
        os.write(self._master, keys.encode())

    def wait(self):
        while self._read():
            pass
        assert "Traceback" not in self.text
        return self._process.wait(30)

    def close(self):
        print(self.text)
        self._process.kill()
        self._process.wait()
        os.close(self._master)

    def _read(self):
        assert select.select([self._master], [], [], 120)[0], "it is silent"
        with contextlib.suppress(OSError):
            self.text += (part := os.read(self._master, 1 << 16).decode(errors="replace"))
            return bool(part)
        return False


def find_passwords(folder):
    """Return the files in a folder that have the user's or the database's password."""
    files = [path for path in Path(folder).rglob("*") if path.is_file()]
    assert files
    return [path for path in files if any(each.encode() in path.read_bytes() for each in (PASSWORD, "market-password"))]
