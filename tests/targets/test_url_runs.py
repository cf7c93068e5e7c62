"""Runs by URL against real servers. test_url_kinds.py covers every kind of URL."""

import re
import shlex

import pytest

from testkit import url_servers
from testkit.programs import needs_programs, require_program
from testkit.servers import PASSWORD as ADMIN_PASSWORD
from testkit.servers import PROGRAMS, run_mariadb, run_redis
from testkit.url_servers import LOGIN, PASSWORD
from tests.targets.url_commands import call, read_results, start

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timing]
SHORT = ("--yes", "--rate", "200", "--time-limit", "5", "--healthy", "1", "--no-html")


def wait_for_faults(process):
    assert any(line.endswith(("s  load with faults\n", "s  load\n")) for line in process.stdout)


@pytest.fixture(scope="module")
def certificates():
    with url_servers.make_certificates() as folder:
        yield folder


@pytest.fixture(scope="module")
def postgres(certificates):
    if not PROGRAMS["postgres"] or not url_servers.PGBOUNCER:
        pytest.skip("PostgreSQL or PgBouncer is not installed")
    with url_servers.open_postgres(certificates) as system:
        yield system


@pytest.fixture
def redis(certificates):
    require_program("redis-server")
    with url_servers.open_redis(certificates, tls=True) as system:
        yield system


def test_serializable_holds_through_pgbouncer_and_read_committed_does_not(postgres, tmp_path):
    before = postgres.snapshot()
    with url_servers.run_pgbouncer(re.findall(r":(\d+)/", postgres.url)[0]) as port:
        url = f"postgresql://app@127.0.0.1:{port}/shop"
        code, output = call(tmp_path, "run", url, "-o", "isolation=serializable", *SHORT, PGPASSWORD=PASSWORD)
        assert code == 0 and "no server-side fault was injected" in output, output
        assert read_results(tmp_path)["expected"] == "serializable"
        # The same faults again, at a level that is too weak.
        replay = ("store/latest", "--yes", "-o", "isolation=read-committed", "--consistency", "serializable", "--no-html", "--details")
        code, output = call(tmp_path, "run", *replay, PGPASSWORD=PASSWORD)
        assert code == 1 and "no server-side fault was injected" in output, output
    faults = read_results(tmp_path)["coverage"]["faults"]
    assert faults.keys() == {"clients", "delay", "reset"} and all(each["exercised"] for each in faults.values())
    assert postgres.snapshot() == before


@pytest.mark.smoke
def test_postgres_takes_a_client_certificate(postgres, certificates, tmp_path):
    url = postgres.url.replace(f":{LOGIN}", "").replace("/shop", "/secure")
    code, output = call(tmp_path, "look", url)
    assert code == 254 and "requires a client certificate" in output, output
    (key := tmp_path / "client.key").write_bytes((certificates / "client.key").read_bytes())
    key.chmod(0o600)
    code, output = call(tmp_path, "look", url, PGSSLCERT=str(certificates / "client.pem"), PGSSLKEY=str(key))
    assert code == 0 and "primary" in output, output


@pytest.mark.smoke
def test_heal_removes_only_what_a_killed_run_left(redis, tmp_path):
    before = redis.snapshot()
    with start(tmp_path, "run", redis.url, "--yes", "--time-limit", "300", "--healthy", "1") as process:
        try:
            wait_for_faults(process)
            assert "is in progress" in call(tmp_path, "heal", redis.url)[1]
        finally:
            process.kill()
    assert redis.snapshot() != before
    redis.admin("SET splitbrain:a03cd7-elsewhere 1")
    code, output = call(tmp_path, "heal", redis.url)
    assert code == 1 and "removed the data of 1 run" in output and "a03cd7 has no record here" in output, output
    unrecorded = redis.snapshot()
    code, output = call(tmp_path, "heal", redis.url, "--all")
    assert code == 254 and "splitbrain:a03cd7-*" in output and "may be your own" in output and redis.snapshot() == unrecorded, output
    assert call(tmp_path, "heal", redis.url, "--all", "--yes")[0] == 0 and redis.snapshot() == before
    stored = "".join(path.read_text(errors="replace") for path in (tmp_path / "store").rglob("*") if path.is_file())
    assert PASSWORD not in stored and LOGIN not in stored


def test_heal_leads_to_the_database_that_an_option_chose(postgres, tmp_path):
    url, env = postgres.url.replace(f":{LOGIN}", "").replace("/shop", "/other"), {"PW": PASSWORD, "XDG_STATE_HOME": str(tmp_path / "s")}
    postgres.admin("create database other owner app")
    before, login = postgres.snapshot(), ("-o", "password=env:PW")
    with start(tmp_path, "run", url, *login, "-o", "database=shop", "--yes", "--time-limit", "300", "--healthy", "1", **env) as process:
        try:
            wait_for_faults(process)
        finally:
            process.kill()
    assert postgres.snapshot() != before
    hint = url_servers.wait_until(
        lambda: re.search(r"to remove it: splitbrain (.*) nothing is left in", call(tmp_path, "heal", url, *login, **env)[1])
    )
    code, output = call(tmp_path, *shlex.split(hint[1]), **env)
    assert code == 0 and "removed the data of 1 run" in output and postgres.snapshot() == before, output


@pytest.mark.long
def test_shrink_reduces_the_sql_of_a_run_whose_password_is_in_the_url(postgres, tmp_path):
    before, weak = postgres.snapshot(), ("-o", "isolation=read-committed", "--consistency", "serializable", "--nemesis", "none")
    code, output = call(tmp_path, "run", postgres.url, *weak, "-o", "sql=random", *SHORT, "--time-limit", "2")
    assert code == 1, output
    code, output = call(tmp_path, "shrink")
    assert code == 254 and "give it again: splitbrain shrink" in output, output
    code, output = call(tmp_path, "shrink", postgres.url, "--yes", "--for", "2m")
    assert code == 0 and output.count("this repeats the run") == 1 and "): plain SQL" in output and output.endswith(" URL"), output
    assert postgres.snapshot() == before


def test_load_ends_at_the_cap_on_traffic(redis, tmp_path):
    before = redis.snapshot()
    _, output = call(tmp_path, "run", redis.url, *SHORT, "--max-traffic", "0.1", "--time-limit", "3000", "--nemesis", "none")
    assert "at the cap of 0.1 MB" in output and redis.snapshot() == before, output


@pytest.mark.long
def test_server_that_stays_down_is_not_called_a_violation(redis, tmp_path):
    options = ("--nemesis", "none", "--workload", "counter", "-o", "ready_timeout=2", "--final-wait", "0")
    with start(tmp_path, "run", redis.url, *options, *SHORT, SPLITBRAIN_SLOWDOWN="1") as process:
        wait_for_faults(process)
        redis.admin("ACL DELUSER app")
        output = " ".join(process.communicate()[0].split())
    assert process.returncode == 2 and "cannot tell why" in output and "splitbrain heal" in output, output


@needs_programs("redis-server")
def test_unrelated_servers_are_refused(tmp_path):

    with run_redis() as first, run_redis() as second:
        code, output = call(tmp_path, "run", f"redis://127.0.0.1:{first}", f"redis://127.0.0.1:{second}", REDISCLI_AUTH=ADMIN_PASSWORD)
        assert code == 254 and "not one primary and its replicas" in output, output
    with run_redis() as port:  # another kind of server than the scheme says
        code, output = call(tmp_path, "look", f"nats://127.0.0.1:{port}", SPLITBRAIN_SLOWDOWN="1")
        assert code == 254 and "Nothing was written. hint: check the URL's scheme" in output, output


@needs_programs("mariadbd")
def test_mariadb_takes_its_login_from_the_option_file_and_prefers_tls(certificates, tmp_path):
    (tmp_path / ".my.cnf").write_text(f'[client]\npassword = "{PASSWORD}"\n')
    with url_servers.open_mariadb(certificates) as system:
        location = system.url.partition("@")[2].partition("?")[0]
        code, output = call(tmp_path, "look", f"mysql://clerk@{location}", HOME=str(tmp_path))  # this user must use TLS
        assert code == 0 and "primary" in output, output
        code, output = call(tmp_path, "run", f"mysql://hoarder@{location}", HOME=str(tmp_path))
        assert code == 254 and "lacks DROP" in output, output
    with run_mariadb() as port:  # it has no TLS
        assert call(tmp_path, "look", f"mysql://app:{ADMIN_PASSWORD}@127.0.0.1:{port}/shop")[0] == 0
        code, output = call(tmp_path, "look", f"mysql://app:{ADMIN_PASSWORD}@127.0.0.1:{port}/shop?ssl-mode=REQUIRED")
        assert code == 254 and "does not offer TLS" in output, output
