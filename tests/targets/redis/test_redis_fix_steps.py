"""The scripts that keep a Redis's data and logins run in a real shell, with imitations of its tools."""

import os
import subprocess
from pathlib import Path

import pytest

from splitbrain.harness.core.events.projects import ServiceLaunch
from splitbrain.harness.core.verdicts.fix_steps import START_ARGUMENTS
from splitbrain.targets.redis.fix_writers import LOGINS_CONFIRMED, ROLES_CONFIRMED, RedisWriter
from splitbrain.targets.redis.fixes import NO_APPEND_ONLY_FILE
from splitbrain.targets.redis.server_programs import REDIS_PASSWORD, REDIS_USER
from testkit.harness.copies import write_compose
from tests.harness.run.overrides.made_up_parts import go_without_compose, install, make_part, read_changed, run_preludes, write

PASSWORD = "walnut-4-lantern"
LAUNCH = ServiceLaunch("db")
# Each answer is in a file that is named after the question. Only a client with the right credentials gets any.
CLIENT = """shift 2; given=; while [ "${1#--}" != "$1" ]; do case $1 in --cert|--key|--user) given="$given $2"; shift;; esac; shift; done
[ "$given" = "${CREDENTIALS:-}" ] && cat "$*" 2>/dev/null"""
COMPLETE = "aof_enabled:1\r\naof_rewrite_in_progress:0\r\naof_last_bgrewrite_status:ok\r"
MANIFEST = "appendonlydir/appendonly.aof.manifest"
BASE = "appendonlydir/appendonly.aof.1.base.rdb"


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    install(monkeypatch, "redis-cli", CLIENT)
    Path("ping").write_text("PONG\r\n")


def succeeds(steps, answers, arguments="redis-server", **variables):
    for question, answer in answers.items():
        Path(question).write_text(f"{answer}\n")
    variables |= {"PATH": os.environ["PATH"], REDIS_PASSWORD: PASSWORD, START_ARGUMENTS: arguments}
    return subprocess.run(next(steps).arguments, env=variables, timeout=20).returncode == 0


def describe_server(calls, password="", users="default"):
    return {
        "info commandstats": "".join(f"cmdstat_{name}:calls=1\r\n" for name in ["ping", *calls]),
        "config get requirepass": f"requirepass\n{password}",
        "config get masterauth": "masterauth\n",
        "acl users": users,
    }


@pytest.mark.parametrize(
    ("server", "arguments", "variables", "passes"),
    [
        (describe_server(["config|get", "acl|whoami"], PASSWORD), "/start.sh", {}, True),
        (describe_server(["config|set"]), "redis-server", {}, True),
        (describe_server(["config|set"], PASSWORD), "redis-server", {}, False),
        (describe_server(["config"], PASSWORD), "redis-server", {"UNUSED": PASSWORD}, False),
        (describe_server(["config|set"], PASSWORD), "--requirepass other", {}, False),
        (describe_server(["config|set"], PASSWORD), f"--requirepass {PASSWORD}", {}, True),
        (describe_server(["config|set"], PASSWORD), "-c redis-server --requirepass $WORD", {"WORD": PASSWORD}, True),
        (describe_server(["config|set"], PASSWORD), "redis-server", {LOGINS_CONFIRMED: "yes"}, True),
        (describe_server(["config|set"]) | {"config get masterauth": f"masterauth\n{PASSWORD}"}, "redis-server", {}, False),
        (describe_server(["acl|setuser"]), "redis-server", {}, False),
        (describe_server(["acl"], users="app\ndefault"), "redis-server", {}, False),
        (describe_server(["acl"], users="app\ndefault"), "--user app on", {}, True),
        (describe_server([]) | {"info commandstats": "NOPERM"}, "redis-server", {}, False),
        (describe_server([]) | {"ping": "NOAUTH Authentication required."}, "redis-server", {}, False),
        (describe_server([]) | {"info replication": "master_link_status:down"}, "redis-server", {}, False),
    ],
)
@pytest.mark.promise(name="logins-kept")
def test_the_steps_end_if_a_login_may_exist_only_in_the_running_server(server, arguments, variables, passes):
    assert succeeds(RedisWriter().list_checks(LAUNCH, 1), server, arguments, **variables) is passes


@pytest.mark.parametrize(
    ("role", "calls", "arguments", "variables", "passes"),
    [
        ("master", ["replicaof"], "--replicaof lead 6379", {}, False),
        ("master", ["slaveof"], "replica.conf", {}, False),
        ("master", ["slaveof"], "/run.sh", {"REDIS_REPLICATION_MODE": "slave"}, False),
        ("master", ["slaveof"], "redis-server", {}, True),
        ("master", [], "-c [ $FIRST ] || set -- --replicaof lead 6379", {}, True),
        ("slave", ["slaveof"], "replica.conf", {}, True),
        ("master", ["slaveof"], "replica.conf", {ROLES_CONFIRMED: "yes"}, True),
    ],
)
def test_the_steps_end_if_a_promoted_server_would_start_as_a_replica(role, calls, arguments, variables, passes):
    Path("replica.conf").write_text("slaveof lead 6379\n")
    server = describe_server(calls) | {"info replication": f"role:{role}\r"}
    assert succeeds(RedisWriter().list_checks(LAUNCH, 1), server, arguments, **variables) is passes


@pytest.mark.costly
@pytest.mark.parametrize(
    ("calls", "running", "passes"),
    [
        (["acl|setuser", "acl|save"], "user app on #1", True),
        (["acl|setuser", "acl|save"], "user app on #2", False),
        (["acl|setuser", "acl|save"], "user later on #1", False),
        (["acl"], "user app on #1", True),
        (["acl"], "user later on #1", False),
    ],
)
def test_a_file_of_users_counts_only_for_what_it_has(calls, running, passes):
    write_file("users.acl", "user app on #1\nuser default off\n", 100)
    server = describe_server(calls, users=f"{running.split()[1]}\ndefault") | {"acl list": f"{running}\nuser default off"}
    assert succeeds(RedisWriter().list_checks(LAUNCH, 1), server, "--aclfile users.acl") is passes


@pytest.mark.parametrize("arguments", ["--tls-cert-file /c.pem --tls-key-file /k.pem --tls-key-file-pass x", "redis-server own.conf"])
def test_the_client_speaks_tls_with_the_servers_certificate(arguments):
    Path("own.conf").write_text('tls-cert-file "/c.pem"\ntls-key-file /k.pem\n# tls-key-file redis.key\n')
    assert succeeds(RedisWriter().list_saves(LAUNCH, 1), {"info persistence": COMPLETE}, arguments, CREDENTIALS=" /c.pem /k.pem")


def test_the_client_logs_in_as_the_callers_user():
    assert succeeds(RedisWriter().list_checks(LAUNCH, 1), describe_server([]), CREDENTIALS=" admin", **{REDIS_USER: "admin"})


@pytest.mark.parametrize("reply", [COMPLETE.replace("enabled:1", "enabled:0"), COMPLETE.replace(":ok", ":err"), "NOPERM"])
def test_the_steps_end_unless_the_append_only_file_is_complete(reply):
    assert not succeeds(RedisWriter().list_saves(LAUNCH, 1), {"info persistence": reply})


@pytest.mark.parametrize("state", ["in_progress", "scheduled"])
def test_the_steps_wait_while_redis_writes_that_file(monkeypatch, state):
    install(monkeypatch, "sleep", "sed -i /aof_rewrite/d 'info persistence'; touch waited")
    assert succeeds(RedisWriter().list_saves(LAUNCH, 1), {"info persistence": f"{COMPLETE}\naof_rewrite_{state}:1"})
    assert Path("waited").exists()


@pytest.fixture
def start(monkeypatch):
    """Return a function that starts a container of the fixed service, beside a snapshot that was begun at 200 and completed at 300."""
    go_without_compose(monkeypatch)
    write_compose(Path(), {"db": {}})
    write(make_part(NO_APPEND_ONLY_FILE.change))
    install(monkeypatch, "redis-check-rdb", "echo \"[offset 52] AUX FIELD ctime = '200'\"")
    install(monkeypatch, "redis-server", "echo Redis server v=8.2.1 sha=00000000:0")
    write_file("dump.rdb", "snapshot", 300)
    return lambda: run_preludes(read_changed(), Path.cwd())


def write_file(path, text, time):
    Path(path).parent.mkdir(exist_ok=True)
    Path(path).write_text(text)
    os.utime(path, (time, time))


@pytest.mark.parametrize(
    ("version", "file"), [("v=6.2.14", "appendonly.aof"), ("v=7.0.15", BASE), ("v=10.0.1", BASE), ("", "appendonly.aof")]
)
def test_the_override_itself_makes_the_snapshot_the_first_append_only_file(start, monkeypatch, version, file):
    install(monkeypatch, "redis-server", f"echo Redis server {version}")
    assert start() == 0
    assert Path(file).read_text() == Path("dump.rdb").read_text() == "snapshot"


@pytest.mark.parametrize("older", [[], [MANIFEST], ["appendonly.aof"]])
def test_the_data_folder_gets_nothing_for_which_the_image_of_redis_8_would_not_repair_its_owners(start, older):
    expected = {*os.listdir(), "appendonlydir", ".snapshot-was-checked"}  # the test's /tmp is the same folder
    for file in older:
        write_file(file, "older", 100)
    assert start() == 0
    assert set(os.listdir()) == expected


def test_a_start_that_ended_before_the_manifest_is_repeated(start):
    write_file(BASE, "half", 400)
    write_file("appendonlydir/appendonly.aof.1.incr.aof", "Redis would replay this", 100)
    assert start() == 0
    assert Path(BASE).read_text() == "snapshot"
    assert set(map(str, Path("appendonlydir").glob("*.*"))) == {BASE, MANIFEST}


@pytest.mark.parametrize("file", [MANIFEST, "appendonly.aof"])
def test_what_was_written_without_the_override_counts_when_it_returns(start, file):
    write_file(file, "older", 100)
    assert start() == 0
    assert Path(BASE).read_text() == "snapshot" and Path(BASE).name in Path(MANIFEST).read_text()
    assert Path("appendonlydir/older-aof", Path(file).name).read_text() == "older"


@pytest.mark.promise(name="plain-up")
def test_the_servers_own_names_for_its_files_count(start):
    files = [f"{Path.cwd()}/my carts.rdb", f"{Path.cwd()}/logs/carts.aof"]
    write(make_part(NO_APPEND_ONLY_FILE.change, folder="named", events=[{"event": "subject", "data_files": {"db": files}}]))
    write_file("my carts.rdb", "later", 300)
    write_file("logs/carts.aof.manifest", "older", 100)
    service = read_changed("named")
    service["environment"] = {name: text.replace(str(Path.cwd()), ".") for name, text in service["environment"].items()}
    assert run_preludes(service, Path.cwd()) == 0
    assert Path("logs/carts.aof.1.base.rdb").read_text() == "later" and Path("logs/older-aof/carts.aof.manifest").read_text() == "older"


def test_no_override_is_written_if_the_name_of_the_snapshot_was_masked(start):
    files = ["/data/***.rdb", "/data/appendonlydir/appendonly.aof"]
    write(make_part(NO_APPEND_ONLY_FILE.change, folder="masked", events=[{"event": "subject", "data_files": {"db": files}}]))
    assert not Path("masked/fix.yaml").exists()


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("file", "time"), [(MANIFEST, 200), (MANIFEST, 250), (MANIFEST, 400), ("appendonly.aof", 400)])
def test_a_snapshot_never_replaces_a_file_that_may_have_later_writes(start, file, time):
    write_file(file, "later", time)
    assert start() == 0
    assert Path(file).read_text() == "later" and not Path(BASE).exists()


def test_the_files_of_another_server_in_the_same_folder_stay(start):
    write_file("appendonlydir/own.manifest", "another's", 100)
    write_file(MANIFEST, "older", 100)
    assert start() == 0
    assert Path("appendonlydir/own.manifest").read_text() == "another's" and Path(BASE).read_text() == "snapshot"


def test_a_restart_of_the_same_container_trusts_no_clock(start):
    write_file(MANIFEST, "later", 400)
    start()
    write_file(MANIFEST, "after the clock was set back", 100)
    assert start() == 0
    assert Path(MANIFEST).read_text() == "after the clock was set back"
