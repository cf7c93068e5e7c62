"""Each kind of URL against a real server on loopback, without Docker. The data must end as it was, and no password may be revealed.

MySQL's `mysqld`, `mongod`, `weed`, `consul` and `opensearch` must be on PATH; conda-forge has them.
"""

import re
from functools import partial
from pathlib import Path

import pytest

from testkit import url_servers
from testkit.programs import require_program
from testkit.servers import PASSWORD as ADMIN_PASSWORD
from testkit.servers import find_free_port
from testkit.url_servers import LOGIN, PASSWORD
from tests.harness.long_runs import LONG_RUNS, count_exercised, find_files_with
from tests.targets.url_commands import call, read_results, start

pytestmark = LONG_RUNS

RUN = ("--yes", "--time-limit", "12", "--healthy", "2", "--no-html")
WRONG_PASSWORD = "n0t-the-Passw0rd"


def require_mysql():
    program = require_program("mysqld")
    if Path(program).resolve().name == "mariadbd":
        pytest.skip("not installed: MySQL's mysqld")
    return program


SERVERS = {
    "postgresql": url_servers.open_postgres,
    "mariadb": url_servers.open_mariadb,
    "mysql": lambda certificates: url_servers.open_mysql(certificates, require_mysql()),
    "redis": url_servers.open_redis,
    "rediss": partial(url_servers.open_redis, tls=True),
    "amqp": url_servers.open_rabbitmq,
    "nats": url_servers.open_nats,
    "mongodb": lambda certificates: url_servers.open_mongodb(certificates, require_program("mongod")),
    "s3": lambda certificates: url_servers.open_s3(certificates, require_program("weed")),
    "consul": lambda certificates: url_servers.open_consul(certificates, require_program("consul")),
    "opensearch": lambda certificates: url_servers.open_opensearch(certificates, require_program("opensearch")),
}


class User:
    """Runs commands in an empty home folder. None may print or store a password."""

    def __init__(self, home, system):
        self.home = home
        self.env = {**system.env, "HOME": str(home), "XDG_STATE_HOME": str(home / "state"), "DOCKER_HOST": f"unix://{home}/no-docker"}
        self.secrets = {PASSWORD, LOGIN, WRONG_PASSWORD, *find_passwords(system.url)}

    def call(self, *arguments, **env):
        code, output = call(self.home, *arguments, **(self.env | env))
        for secret in self.secrets:
            assert secret not in output
            assert not find_files_with(secret, self.home)
        return code, output

    def assert_refused(self, url, reason, **env):
        code, output = self.call("run", url, *RUN, **env)
        assert code == 254, output
        assert re.search(f"error: .*({reason}).* hint: ", output), output


def find_passwords(url):
    return re.findall(r":([^:]+)@", url)


@pytest.fixture(scope="module")
def certificates():
    with url_servers.make_certificates() as folder:
        yield folder


@pytest.fixture(scope="module", params=list(SERVERS))
def system(request, certificates):
    with SERVERS[request.param](certificates) as system:
        yield system


@pytest.fixture
def user(system, tmp_path):
    return User(tmp_path, system)


@pytest.mark.promise(name="data-removed")
def test_a_default_run_is_valid_and_each_fault_reaches_the_clients(system, user):
    before = system.snapshot()
    assert user.call("look", system.url)[0] == 0
    code, output = user.call("run", system.url, *RUN)
    assert code == 0, output
    exercised = count_exercised(read_results(user.home))
    assert exercised and all(exercised.values()), exercised
    assert system.snapshot() == before


def test_heal_spares_a_live_run_and_removes_the_data_of_a_killed_one(system, user):
    before = system.snapshot()
    with start(user.home, "run", system.url, "--yes", "--time-limit", "300", "--healthy", "2", **user.env) as process:
        try:
            assert any(line.endswith("load with faults\n") for line in process.stdout)
            assert "is in progress" in user.call("heal", system.url)[1]
        finally:
            process.kill()
    assert system.snapshot() != before
    code, output = user.call("heal", system.url)
    assert code == 0, output
    assert system.snapshot() == before


def test_bad_input_is_refused_and_nothing_is_written(system, user):
    before = system.snapshot()
    url = system.url
    user.assert_refused(re.sub(r"(localhost|127.0.0.1):\d+", f"127.0.0.1:{find_free_port()}", url), "cannot be reached")
    for password in find_passwords(url):  # none if the server has no logins
        user.assert_refused(url.replace(password, PASSWORD), "malformed")  # it is not percent-encoded
        user.assert_refused(url.replace(password, WRONG_PASSWORD), "rejects")
        user.assert_refused(system.read_only_url, "may not|does not let|no database|no writes")
    if "/ca.pem" in f"{url} {system.env}":
        other_authority = {name: value.replace("/ca.pem", "/other-ca.pem") for name, value in system.env.items()}
        user.assert_refused(url.replace("/ca.pem", "/other-ca.pem"), "certificate", **other_authority)
        user.assert_refused(url.replace("localhost", "127.0.0.1"), "certificate")
    if system.close_idle:
        with system.close_idle():
            user.assert_refused(url, "idle")
    assert system.snapshot() == before


@pytest.fixture
def postgres(certificates):
    require_program("postgres")
    with url_servers.open_postgres(certificates) as system:
        yield system


def get_port(system):
    return int(re.findall(r":(\d+)/", system.url)[0])


def test_a_run_takes_its_password_from_pgpass_and_leaves_no_state_in_a_pooler(postgres, tmp_path):
    import psycopg

    require_program("pgbouncer")
    session_state = """select name from pg_settings where source = 'session' and name not in ('application_name', 'client_encoding')
        union all select name from pg_prepared_statements union all select locktype from pg_locks where locktype = 'advisory'"""
    with url_servers.run_pgbouncer(get_port(postgres)) as port:
        escaped = PASSWORD.replace(":", r"\:")
        (tmp_path / ".pgpass").write_text(f"127.0.0.1:{port}:shop:app:{escaped}\n")
        (tmp_path / ".pgpass").chmod(0o600)
        url = f"postgresql://app@127.0.0.1:{port}/shop"
        code, output = call(tmp_path, "run", url, "-o", "isolation=serializable", *RUN, HOME=str(tmp_path))
        assert code == 0, output
        with psycopg.connect(url, password=PASSWORD, autocommit=True, prepare_threshold=None) as connection:
            for _ in range(8):  # each may get another of the pooler's sessions
                assert not connection.execute(session_state).fetchall()


def test_a_run_follows_the_failover_that_a_command_causes_and_cleans_up_there(postgres, tmp_path):
    user = User(tmp_path, postgres)
    before = postgres.snapshot()[0]
    ((primary_folder,),) = postgres.admin("show data_directory")
    primary_pid = Path(primary_folder, "postmaster.pid").read_text().split()[0]
    with url_servers.run_standby(get_port(postgres)) as port:
        standby = postgres.url.replace(str(get_port(postgres)), str(port))
        code, output = user.call("run", postgres.url, standby, "-o", "reads=any", *RUN)
        assert code == 0, output

        stop = f"kill -INT {primary_pid}; while test -e {primary_folder}/postmaster.pid; do sleep 0.1; done"  # a fast shutdown
        promote = f"psql -h 127.0.0.1 -p {port} -U postgres -Atc 'select pg_promote()'"
        line = f'at = "3s"\nfault = "command"\nwhere = "beside"\ntarget = "primary"\nlimit = "30s"\nrun = "{stop}; {promote}"\n'
        (tmp_path / "failover.toml").write_text(f"[[line]]\n{line}")
        options = ("--schedule", "failover.toml", "--workload", "set", "-o", "ready_timeout=5")
        code, output = user.call("run", postgres.url, standby, *options, *RUN, PGPASSWORD=ADMIN_PASSWORD)
        assert code == 0, output
        assert read_results(tmp_path)["coverage"]["power"]["primary_changes"] == 1
        assert url_servers.ask_postgres(port, url_servers.POSTGRES_OBJECTS_SQL) == before
