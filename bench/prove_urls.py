"""Tests each kind of connection URL against a real server on loopback, as an ordinary user without Docker.

    ./dev prove urls [postgresql|pgbouncer|replica|mariadb|mysql|redis|rediss|amqp|nats|mongodb|s3|consul|opensearch|remote] [--show]

For each kind: `look`; a run with the default faults; a run that is killed, and `heal`; and bad input. After each of these the server's data
must be as it was, and the password must be in no output and no file. MySQL's `mysqld`, `mongod`, `weed`, `consul` and `opensearch` must
be on PATH; conda-forge has them. --show prints each command's output.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import site
import stat
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from validation import TOP, Validation, select_cases

sys.path.insert(0, str(TOP))
from testkit import url_servers
from testkit.servers import NOBODY, PROGRAMS, find_free_port
from testkit.servers import PASSWORD as ADMIN_PASSWORD
from testkit.url_servers import LOGIN, PASSWORD, System

RUN = ("--time-limit", "12", "--healthy", "2", "--no-html")
WRONG_PASSWORD = "n0t-the-Passw0rd"
SECRETS = {PASSWORD, LOGIN, WRONG_PASSWORD}  # and the tokens that servers generate
Figures = dict[str, Any]


class User:
    """An ordinary user with an empty home folder, who cannot use Docker. If this script runs as root, that is `nobody`."""

    def __init__(self, home: Path) -> None:
        self.home, self.python, self.secrets_seen = home, sys.executable, 0
        self.env = {"HOME": str(home), "PATH": "/usr/bin:/bin", "DOCKER_HOST": f"unix://{home}/no-docker", "LANG": "C.UTF-8"}
        self.options: dict[str, Any] = {"cwd": home, "stdin": subprocess.DEVNULL, **NOBODY, **({"extra_groups": []} if NOBODY else {})}
        if NOBODY:
            home.chmod(0o777)
        if NOBODY and any(not folder.stat().st_mode & stat.S_IXOTH for folder in Path(sys.base_prefix).parents):
            self._copy_python(home / "python")

    def _copy_python(self, copy: Path) -> None:
        """Give the user a copy of a Python that is in root's home folder, with this environment's packages."""
        version = f"python3.{sys.version_info.minor}"
        shutil.copytree(sys.base_prefix, copy, symlinks=True, ignore=shutil.ignore_patterns("site-packages", "test", "*.a", "*.opt-?.pyc"))
        (packages := copy / "lib" / version / "site-packages").mkdir()
        (packages / "shared.pth").write_text(f"import site; site.addsitedir({site.getsitepackages()[0]!r})\n")
        self.python, self.env["LD_LIBRARY_PATH"] = str(copy / "bin" / version), str(copy / "lib")

    def start(self, *arguments: str, env: Mapping[str, str] = {}) -> subprocess.Popen[str]:
        """Start a command of Splitbrain."""
        command = [self.python, "-P", "-m", "splitbrain", *arguments]
        return subprocess.Popen(
            command, env={**self.env, **env}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **self.options
        )

    def run(self, *arguments: str, env: Mapping[str, str] = {}) -> tuple[int, str]:
        """Run a command of Splitbrain, and return its exit code and output."""
        process = self.start(*arguments, env=env)
        output = process.communicate(timeout=600)[0]
        self.secrets_seen += has_secret(output)
        if "--show" in sys.argv:
            print(f"    $ splitbrain {' '.join(arguments)}", *(f"    {line}" for line in output.splitlines()), sep="\n", flush=True)
        return process.returncode, output

    def count_leaks(self) -> int:
        """Return how many outputs and files have a password."""
        files = [path for folder in ("store", ".local") for path in (self.home / folder).rglob("*") if path.is_file()]
        return self.secrets_seen + sum(has_secret(path.read_text(errors="replace")) for path in files)

    def read_latest(self) -> tuple[Figures, dict[str, Figures]]:
        """Return the latest run's results, and the last event of each kind."""
        events = map(json.loads, (self.home / "store/latest/events.jsonl").read_text().splitlines())
        return json.loads((self.home / "store/latest/results.json").read_text()), {event["event"]: event for event in events}


def has_secret(text: str) -> bool:
    """Return whether the text has one of the passwords."""
    return any(secret in text for secret in SECRETS)


def check_run(user: User, system: System, *more: str) -> Figures:
    """Look, and then run with the default faults, all of which must have affected the clients."""
    before = system.snapshot()
    look_code, _ = user.run("look", system.url, env=system.env)
    code, output = user.run("run", system.url, *more, *RUN, env=system.env)
    if code == 254:
        return {"passed": False, "says": output[-300:]}
    results, events = user.read_latest()
    faults = {kind: facts["exercised"] for kind, facts in results["coverage"]["faults"].items()}
    counts = results["checkers"]["stats"]["facts"]["by_f"].values()
    figures = {"exit": code, "ok": sum(each["ok"] for each in counts), "unknown_outcomes": sum(each["info"] for each in counts)}
    figures |= {"faults": faults, "connections": events["usage"]["connections"], "megabytes": events["usage"]["megabytes"]}
    figures |= {"data_as_before": system.snapshot() == before, "leaks": user.count_leaks()}
    is_right = look_code == code == 0 and all(faults.values()) and "no server-side fault" in output
    return {"passed": is_right and figures["data_as_before"] and not figures["leaks"], **figures}


def check_heal(user: User, system: System) -> Figures:
    """Kill a run that has written. `heal` must spare its data while it lives, and remove it afterwards."""
    before = system.snapshot()
    with user.start("run", system.url, "--time-limit", "300", env=system.env) as process:
        try:
            assert process.stdout is not None
            assert any(line.endswith("load with faults\n") for line in process.stdout), "the run ended before its fault phase"
            spared = "is in progress" in user.run("heal", system.url, env=system.env)[1]
        finally:
            process.kill()
    was_left = system.snapshot() != before
    code, output = user.run("heal", system.url, env=system.env)
    figures = {"spared_while_alive": spared, "left_by_kill": was_left, "data_as_before": system.snapshot() == before}
    return {"passed": code == 0 and all(figures.values()) and not user.count_leaks(), **figures, "says": output.splitlines()[-1]}


def check_refusal(user: User, system: System, url: str, expected: str, env: Mapping[str, str] | None = None) -> Figures:
    """Run with bad input: one sentence and a hint, exit code 254, nothing written."""
    before = system.snapshot()
    code, output = user.run("run", url, *RUN, env=system.env if env is None else env)
    error = output.partition("error: ")[2].splitlines()
    is_right = code == 254 and len(error) == 2 and error[1].startswith("hint: ") and re.search(expected, error[0]) is not None
    says = re.sub(r"/tmp/[\w-]+/", "", " ".join(error))
    return {"passed": is_right and system.snapshot() == before and not user.count_leaks(), "exit": code, "says": says}


def list_checks(user: User, system: System) -> Iterator[tuple[str, Callable[[], Figures]]]:
    """Yield the checks that every kind of URL gets."""
    refusal, url = partial(check_refusal, user, system), system.url
    yield "run", partial(check_run, user, system)
    yield "heal", partial(check_heal, user, system)
    for password in re.findall(r":([^:]+)@", url):  # none if the server has no logins
        SECRETS.add(password)
        yield "malformed", partial(refusal, url.replace(password, PASSWORD), "malformed")
        yield "wrong password", partial(refusal, url.replace(password, WRONG_PASSWORD), "rejects")
        yield "read-only user", partial(refusal, system.read_only_url, "may not|does not let|no database|no writes")
    yield "unreachable", partial(refusal, re.sub(r"(localhost|127.0.0.1):\d+", f"127.0.0.1:{find_free_port()}", url), "cannot be reached")
    if "/ca.pem" in f"{url} {system.env}":
        env = {name: value.replace("/ca.pem", "/other-ca.pem") for name, value in system.env.items()}
        yield "untrusted certificate", partial(refusal, url.replace("/ca.pem", "/other-ca.pem"), "certificate", env)
        yield "wrong host name", partial(refusal, url.replace("localhost", "127.0.0.1"), "certificate")
    if (close_idle := system.close_idle) is not None:
        yield "closes idle connections", lambda: _call_within(close_idle, partial(refusal, url, "idle"))


def _call_within(open_context: Callable[[], Any], check: Callable[[], Figures]) -> Figures:
    with open_context():
        return check()


def get_port(system: System) -> int:
    """Return the port in a system's URL."""
    return int(re.findall(r":(\d+)/", system.url)[0])


def check_pgbouncer(user: User, system: System) -> Figures:
    """Run at SERIALIZABLE through a pooler, with the password in ~/.pgpass. The pooler's sessions must have no state afterwards."""
    import psycopg

    with url_servers.run_pgbouncer(get_port(system)) as port:
        pgpass, escaped = user.home / ".pgpass", PASSWORD.replace(":", r"\:")
        pgpass.write_text(f"127.0.0.1:{port}:shop:app:{escaped}\n")
        pgpass.chmod(0o600)
        os.chown(pgpass, NOBODY.get("user", -1), -1)
        figures = check_run(user, system._replace(url=f"postgresql://app@127.0.0.1:{port}/shop"), "-o", "isolation=serializable")
        state = """select (select count(*) from pg_settings where source = 'session'
        and name not in ('application_name', 'client_encoding'))
        + (select count(*) from pg_prepared_statements) + (select count(*) from pg_locks where locktype = 'advisory')"""
        with psycopg.connect(f"postgresql://app:{LOGIN}@127.0.0.1:{port}/shop", autocommit=True, prepare_threshold=None) as connection:
            left = sum(row[0] for _ in range(8) for row in connection.execute(state))
    return {**figures, "passed": figures["passed"] and not left, "session_state": left}


def check_failover(user: User, system: System) -> Figures:
    """The user's command stops the primary and promotes the standby. The run follows, and cleans up there."""
    primary_port, before = get_port(system), system.snapshot()[0]
    ((primary_folder,),) = system.admin("show data_directory")
    with url_servers.run_standby(primary_port) as port:
        standby = system.url.replace(str(primary_port), str(port))
        reads = check_run(user, system, standby, "-o", "reads=any")
        stop = f"{Path(PROGRAMS['postgres']).with_name('pg_ctl')} -D {primary_folder} stop -m fast"
        promote = f"psql -h 127.0.0.1 -p {port} -U postgres -Atc 'select pg_promote()'"
        line = f'at = "3s"\nfault = "command"\nwhere = "beside"\ntarget = "primary"\nlimit = "30s"\nrun = "{stop} && {promote}"\n'
        (user.home / "failover.toml").write_text(f"[[line]]\n{line}")
        options = ("--schedule", "failover.toml", "--workload", "set", "-o", "ready_timeout=5")
        code, output = user.run("run", system.url, standby, *options, *RUN, env={"PGPASSWORD": ADMIN_PASSWORD})
        after = url_servers.ask_postgres(port, url_servers.POSTGRES_OBJECTS_SQL)
    changes = user.read_latest()[0]["coverage"]["power"]["primary_changes"]
    figures = {"reads_on_replica": reads["passed"], "exit": code, "primary_changes": changes, "data_as_before": after == before}
    return {"passed": reads["passed"] and code == 0 and changes == 1 and after == before and "your commands" in output, **figures}


def check_remote(user: User) -> Figures:
    """In a private network namespace, a Redis at a non-loopback address gets no write without --yes, and a run with it."""
    address = "192.0.2.1"  # reserved for documentation; it exists only in that namespace
    run = f"{user.python} -P -m splitbrain run redis://{address} {' '.join(RUN)}"
    script = f"""ip link set lo up && ip address add {address}/32 dev lo || exit
        redis-server --bind {address} --protected-mode no --port 6379 --unixsocket redis.socket --save '' >/dev/null &
        until redis-cli -s redis.socket ping >/dev/null 2>&1; do sleep 0.1; done
        {run}; echo refused=$?
        redis-cli -s redis.socket info persistence | sed -n s/rdb_changes_since_last_save:/changes=/p
        {run} --yes; echo confirmed=$?; echo keys=$(redis-cli -s redis.socket dbsize); kill $!"""
    env = {**user.env, "PATH": "/usr/bin:/bin:/usr/sbin"}
    output = subprocess.run(["unshare", "-rn", "sh", "-c", script], env=env, capture_output=True, text=True, timeout=300, **user.options)
    if "--show" in sys.argv:
        print(output.stderr, output.stdout)
    figures = {name: int(value) for name, value in re.findall(r"^(\w+)=(\d+)", output.stdout, re.MULTILINE)}
    return {
        "passed": figures == {"refused": 254, "changes": 0, "confirmed": 0, "keys": 0} and "splitbrain:" in output.stderr,
        **figures,
    }


def with_program(open_system: Callable[..., Any], name: str) -> Callable[[Path], Any]:
    """Return `open_system` with the program from PATH."""
    return lambda certificates: open_system(certificates, shutil.which(name) or sys.exit(f"{name} is not on PATH"))


SYSTEMS: Mapping[str, Callable[[Path], Any]] = {
    "postgresql": url_servers.open_postgres,
    "pgbouncer": url_servers.open_postgres,
    "replica": url_servers.open_postgres,
    "mariadb": url_servers.open_mariadb,
    "mysql": with_program(url_servers.open_mysql, "mysqld"),
    "redis": url_servers.open_redis,
    "rediss": partial(url_servers.open_redis, tls=True),
    "amqp": url_servers.open_rabbitmq,
    "nats": url_servers.open_nats,
    "mongodb": with_program(url_servers.open_mongodb, "mongod"),
    "s3": with_program(url_servers.open_s3, "weed"),
    "consul": with_program(url_servers.open_consul, "consul"),
    "opensearch": with_program(url_servers.open_opensearch, "opensearch"),
    "remote": lambda certificates: contextlib.nullcontext(),
}
SPECIAL_CHECKS = {"pgbouncer": check_pgbouncer, "replica": check_failover, "remote": lambda user, system: check_remote(user)}


def main() -> int:
    """Run the chosen cases."""
    validation = Validation("urls")
    with url_servers.make_certificates() as certificates, tempfile.TemporaryDirectory(prefix="splitbrain-user-") as home:
        user = User(Path(home))
        for kind in select_cases(SYSTEMS):
            with SYSTEMS[kind](certificates) as system:
                if kind in SPECIAL_CHECKS:
                    validation.run_case(kind, partial(SPECIAL_CHECKS[kind], user, system))
                    continue
                for name, check in list_checks(user, system):
                    validation.run_case(f"{kind}: {name}", check)
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
