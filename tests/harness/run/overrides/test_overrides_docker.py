"""A weak project fails under one fault, and passes under the same fault with the command that its override comes with."""

import shlex
import shutil
from pathlib import Path

import msgspec
import pytest
import yaml

from splitbrain.harness.run.overrides.writing import write_override
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from testkit.harness.copies import run_splitbrain, use_compose, write_compose
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.official_images import build_stand_in

pytestmark = [pytest.mark.docker, pytest.mark.slow]
PATRONI = Path(__file__).parents[4] / "examples" / "patroni"
PASSWORD = "Tr0ub4dor-and-3"
QUICK = ["--healthy", "2", "--rate", "100", "--no-html"]


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    if why := docker_unavailable_reason():
        pytest.skip(why)
    if not Path("/dev/loop-control").exists():
        pytest.skip("no loop devices")
    monkeypatch.chdir(tmp_path)
    return tmp_path


def run(project, words):
    run_splitbrain(project, *words)
    folder = (project / "store" / "latest").resolve()
    return msgspec.structs.replace(msgspec.json.decode((folder / "results.json").read_bytes(), type=Results), path=str(folder))


def fail_and_fix(project, fault="power", target="all", lasting_s=1, options=()):
    """Return the results before the fix, after asserting that the fix works and repeats no password."""
    (project / "fault.toml").write_text(f'[[line]]\nat = "4s"\nfault = "{fault}"\ntarget = "{target}"\nfor = "{lasting_s}s"\n')
    plan = Plan("", compose_files=[str(project / "compose.yaml")], workload="set", schedule="fault.toml", time_limit=lasting_s + 9)
    words = ["run", "--compose", "compose.yaml", "--workload", "set", "--schedule", plan.schedule, "--time-limit", plan.time_limit]
    weak = run(project, [*words, *QUICK, *options])
    assert weak.valid is False
    override = write_override(Path(weak.path), plan, [weak], [*QUICK, *options])
    assert override.file, override
    print(override, Path(weak.path, override.file).read_text())
    assert not [file for file in Path(weak.path).rglob("*") if file.is_file() and PASSWORD.encode() in file.read_bytes()]
    fixed = run(project, shlex.split(override.command)[1:])
    assert fixed.path != weak.path
    assert fixed.valid is True
    assert count_lost(fixed) == 0
    return weak


def count_lost(results):
    return sum(at_end.on_no_node for at_end in results.at_end)


@pytest.mark.parametrize(("fault", "command"), [("power", {}), ("stop", {"command": f'--save "" --requirepass {PASSWORD}'})])
def test_redis(project, fault, command):
    write_compose(project, {"db": {"image": build_stand_in("redis"), **command}})
    assert count_lost(fail_and_fix(project, fault))


def test_postgres(project, monkeypatch):
    use_compose("current", monkeypatch)
    command = """sh -c 'exec docker-entrypoint.sh postgres -c "synchronous_commit=${COMMIT:-off}" -c wal_writer_delay=10s 2>&1'"""
    write_compose(
        project, {"db": {"image": build_stand_in("postgres"), "command": command, "environment": {"POSTGRES_PASSWORD": PASSWORD}}}
    )
    assert count_lost(fail_and_fix(project))


def test_a_replica_that_loops_around_its_base_backup(project):
    image = build_stand_in("postgres")
    primary = {"image": image, "environment": {"POSTGRES_HOST_AUTH_METHOD": "trust\nhost replication all all trust"}}
    script = "while ! pg_basebackup -h one -c fast -R -D $$PGDATA; do sleep 1; done; chmod 700 $$PGDATA; exec postgres"
    write_compose(project, {"one": primary, "two": {"image": image, "user": "postgres", "entrypoint": ["sh", "-c", script]}})
    weak = fail_and_fix(project, "kill", "n2", options=["-o", "ready_timeout=20"])
    assert "not-recovered" in weak.broken


@pytest.mark.timeout(600)
@pytest.mark.parametrize("has_password", [False, True], ids=["copied", "merged"])
def test_patroni(project, has_password):
    shutil.copytree(PATRONI, project, dirs_exist_ok=True, ignore=shutil.ignore_patterns("store"))
    services = yaml.safe_load((project / "compose.yaml").read_text())["services"]
    services = {name: services[name] for name in ("pg1", "pg2", "etcd")}
    if has_password:
        with (project / "config" / "patroni.yml").open("a") as config:
            config.write(f"  authentication: {{superuser: {{password: {PASSWORD}}}}}\n")
        for name in ("pg1", "pg2"):
            del services[name]["environment"]["PATRONI_SUPERUSER_PASSWORD"]
    write_compose(project, services)
    assert count_lost(fail_and_fix(project, "partition", "primary", 28))


@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", ["mariadb", "mysql"])
def test_a_mounted_option_file(project, name):
    (project / "fast.cnf").write_text("[mysqld]\nlog_bin=binlog\nsync_binlog=0\ninnodb_flush_log_at_trx_commit=2\n")
    environment = {"MYSQL_ROOT_PASSWORD": PASSWORD, "MYSQL_DATABASE": "shop"}
    service = {"image": build_stand_in(name), "environment": environment, "volumes": ["./fast.cnf:/etc/mysql/conf.d/fast.cnf:ro"]}
    write_compose(project, {"db": service})
    assert count_lost(fail_and_fix(project))


@pytest.mark.timeout(600)
def test_a_replica_that_is_ahead_of_the_binary_log(project):
    image = build_stand_in("mariadb")
    login = {"MARIADB_ROOT_PASSWORD": PASSWORD, "MARIADB_REPLICATION_USER": "copier", "MARIADB_REPLICATION_PASSWORD": PASSWORD}
    primary = {"image": image, "command": "--log-bin --log-basename=db", "environment": login | {"MARIADB_DATABASE": "shop"}}
    replica = {"image": image, "command": "--server-id=2 --log-basename=db", "environment": login | {"MARIADB_MASTER_HOST": "one"}}
    write_compose(project, {"one": primary, "two": replica})
    weak = fail_and_fix(project, options=["-o", "ready_timeout=25"])
    assert any("sync_binlog=1" in fix.change.settings for fix in weak.fixes)


@pytest.mark.parametrize("command", ["-js -sd /data", "-c /etc/nats/nats.conf"], ids=["flags", "file"])
def test_nats(project, monkeypatch, command):
    use_compose("current", monkeypatch)  # the image has no shell
    accounts = f'accounts {{ $SYS {{ users: [{{user: admin, pass: "{PASSWORD}"}}] }} }}'
    (project / "nats.conf").write_text(f"jetstream {{ store_dir: /data, sync_interval: 1m }}\n{accounts}\n")
    volumes = ["/data", "./nats.conf:/etc/nats/nats.conf:ro"]
    write_compose(project, {"bus": {"image": build_stand_in("nats"), "command": command, "volumes": volumes}})
    assert count_lost(fail_and_fix(project))
