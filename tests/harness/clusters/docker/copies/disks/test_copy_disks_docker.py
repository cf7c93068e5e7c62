"""The disks of a copy look like ordinary volumes, lose unsynced writes in a power cut, and take every other fault."""

import contextlib
import json
import shutil
from pathlib import Path

import pytest

from splitbrain.harness.clusters.docker.copies.lifecycle import open_copy
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.core.nemesis.fault_gate import load_faults
from splitbrain.harness.core.protocols.copies import CopySource
from testkit.harness import copies
from testkit.harness.copies import COMPOSE_VERSIONS, REDIS, run_splitbrain, use_compose, write_compose
from testkit.harness.docker_clusters import docker_unavailable_reason

pytestmark = [pytest.mark.docker, pytest.mark.timing, pytest.mark.slow]
EXAMPLES = Path(__file__).parents[6] / "examples"
SHORT = ["--healthy", "2", "--rate", "60"]
QUICK = [*SHORT, "--workload", "set", "-o", "T=0.5"]
POSTGRES = """export PATH=/usr/lib/postgresql/15/bin:$$PATH
[ -s $$PGDATA/PG_VERSION ] || { initdb --no-sync -A trust && echo 'host all all all trust' >>$$PGDATA/pg_hba.conf; }
exec postgres -c 'listen_addresses=*' -c synchronous_commit=off"""
# A power cut can truncate an unsynced log. Tarantool then refuses to start unless forced, so no final read would show the loss.
TARANTOOL = """require("fio").mktree("/srv/space")
box.cfg { listen = 3301, work_dir = "/srv/space", wal_mode = "write", force_recovery = true, feedback_enabled = false }
box.schema.user.grant("guest", "super", nil, nil, { if_not_exists = true })
"""


@pytest.fixture(autouse=True)
def engine():
    if why := docker_unavailable_reason():
        pytest.skip(why)
    if not Path("/dev/loop-control").exists():
        pytest.skip("no loop devices")
    with copies.assert_nothing_remains(), contextlib.closing(Engine()) as engine:
        yield engine


def run(folder, *words):
    run_splitbrain(folder, "run", *words, "--compose", "compose.yaml", "--no-html")
    (results,) = folder.glob("store/2*/results.json")
    return json.loads(results.read_text())


def write_redis(folder, syncs=False):
    shutil.copytree(EXAMPLES / "power-cut", folder, dirs_exist_ok=True)
    (folder / ".env").write_text("APPENDFSYNC=always" if syncs else "")
    return [*SHORT, "--time-limit", "20"]


def write_postgres(folder):
    command = ["sh", "-ec", POSTGRES]
    environment = {"PGDATA": "/var/tmp/db", "POSTGRES_HOST_AUTH_METHOD": "trust"}
    write_compose(
        folder, {"db": {"image": copies.prepare_image("postgres"), "user": "postgres", "command": command, "environment": environment}}
    )
    return [*SHORT, "--time-limit", "25"]


def write_nats(folder):
    names = ["nats1", "nats2", "nats3"]
    settings = {
        "http_port": 8222,
        "jetstream": {"store_dir": "/data"},
        "cluster": {"name": "test", "port": 6222, "routes": [f"nats://{name}:6222" for name in names]},
    }
    (folder / "nats.conf").write_text(json.dumps(settings, indent=1))
    server = {"image": copies.prepare_image("nats"), "volumes": ["./nats.conf:/nats.conf:ro", "/data"]}
    write_compose(folder, {name: server | {"command": f"nats-server -c /nats.conf -n {name}"} for name in names})
    return [*SHORT, "--time-limit", "60", "-o", "replicas=3"]  # a power cut of some nodes could miss the default of one


def write_tarantool(folder):
    shutil.copy(EXAMPLES / "systems/tarantool/Dockerfile", folder)
    (folder / "node.lua").write_text(TARANTOOL)
    (folder / "tarantool.toml").write_text('data = "/srv/space"\n' + (EXAMPLES / "systems/tarantool.toml").read_text())
    write_compose(folder, {"db": {"build": "."}})
    return ["tarantool.toml", "--healthy", "3", "--time-limit", "25"]


SYSTEMS = {  # what writes its files and returns the options, and the setting that the verdict must name
    "redis": (write_redis, "appendfsync always"),
    "postgres": (write_postgres, "synchronous_commit = on"),
    "nats": (write_nats, "sync_interval: always"),
    "tarantool": (write_tarantool, ""),
}


@pytest.mark.parametrize("system", SYSTEMS)
def test_the_default_faults_lose_unsynced_writes(system, tmp_path):
    write_files, setting = SYSTEMS[system]
    results = run(tmp_path, *write_files(tmp_path))
    assert results["valid"] is False
    assert results["coverage"]["faults"]["power"]["exercised"]
    assert {"lost-write", "nonlinearizable"} & {anomaly["type"] for anomaly in results["anomalies"]}
    assert setting in " ".join(fix["action"] for fix in results["fixes"])


def test_the_default_faults_keep_synced_writes(tmp_path):
    results = run(tmp_path, *write_redis(tmp_path, syncs=True))
    assert results["valid"] is True
    assert results["coverage"]["faults"]["power"]["exercised"]


@pytest.mark.parametrize("version", COMPOSE_VERSIONS)
def test_each_volume_of_each_replica_is_a_disk_with_the_images_files(engine, version, tmp_path, monkeypatch):
    use_compose(version, monkeypatch)
    steps = "RUN install -d -o redis -m 750 /own /named && touch /own/shipped /named/shipped\nVOLUME /own /named"
    (tmp_path / "Dockerfile").write_text(f"FROM {copies.prepare_image()}\n{steps}\n")
    (tmp_path / "bound").mkdir()
    (tmp_path / "bound/seed").touch()
    idle = {"build": ".", "command": "sleep infinity"}
    services = {"one": idle | {"volumes": ["named:/named", "./bound:/bound"]}, "many": idle | {"deploy": {"replicas": 3}}}
    file = write_compose(tmp_path, services, volumes={"named": {}})
    script = "for d in /own /named /bound; do [ -d $d ] && echo $d /dev/loop$(stat -c %Ld $d) $(stat -c '%U:%a' $d) $(ls -A $d); done"
    with open_copy(CopySource((str(file),)), print) as copy:
        containers = engine.api.containers(all=True, filters={"label": f"com.docker.compose.project={copy.project}"})
        outputs = [engine.api.exec_start(engine.api.exec_create(container, ["sh", "-c", script])) for container in containers]
    rows = [line.split() for output in outputs for line in output.decode().splitlines()]
    assert len(rows) == 9
    assert sorted(row[1] for row in rows) == sorted(copy.disks["devices"].values())
    assert all(row[3:] == ["seed"] if row[0] == "/bound" else row[2:] == ["redis:750", "shipped"] for row in rows)


@pytest.mark.parametrize("where", ["layer", "shared"])
def test_a_power_cut_that_misses_the_data_does_not_count(where, tmp_path):
    image = copies.prepare_image()
    command = "redis-server --appendonly yes --appendfsync no --protected-mode no"
    services = {"db": {"image": image, "command": command, "volumes": ["/unused"]}}
    services["db"]["working_dir"] = "/srv" if where == "shared" else "/"  # nothing can be mounted on /
    if where == "shared":
        services["db"]["volumes"].append("files:/srv")
        services["backup"] = {"image": image, "command": "sleep infinity", "volumes": ["files:/files:ro"]}
    write_compose(tmp_path, services, volumes={"files": {}})
    results = run(tmp_path, *QUICK, "--schedule", "blackout", "--time-limit", "6")
    assert results["valid"] == "unknown"
    assert "/appendonlydir" in results["coverage"]["faults"]["power"]["why"]


def test_every_fault_is_injected_and_healed(tmp_path):
    image = copies.prepare_image()
    server = {"image": image, "restart": "always", "healthcheck": {"test": ["CMD", "redis-cli", "ping"], "interval": "1s"}}
    prepared = {"init": {"condition": "service_completed_successfully"}}
    services = {
        "init": {"image": image, "command": "touch /data/prepared", "volumes": ["data:/data"]},
        "db": server | {"command": REDIS, "volumes": ["data:/data", "/wal"], "depends_on": prepared},
        "replica": server | {"command": [*REDIS, "--replicaof", "db", "6379", "--repl-diskless-sync-delay", "0"]},
    }
    write_compose(tmp_path, services, volumes={"data": {}})
    damage = 'target = "db"\nmajority_too = true\nservice = "alive"\nfiles = "*.aof"'
    settings = {
        "power": 'target = "all"\nunsynced = "metadata"',
        "command": 'target = "db"\nrun = "true"',
        "truncate": 'target = "db"\nmajority_too = true\nfiles = "*.aof"\nbytes = 3',  # the only damage with which Redis starts
        "bit_flip": damage,
        "chunks": f"{damage}\nchunk_kib = 0.1",
    }
    faults = load_faults()
    names = sorted(
        faults.keys() - {"membership", "upgrade", "delete", "io_error"}, key=lambda name: (damage in settings.get(name, ""), name)
    )
    lines = []
    for number, name in enumerate(names):
        lines += ["[[line]]", f'fault = "{name}"', settings.get(name, 'target = "db"')]
        lines.append(f'when = "line {number} done"\nafter = "0.5s"' if number else 'at = "0s"')
        if not faults[name].instant:
            lines.append('for = "6s"' if name == "disk_full" else 'for = "1s"')
    (tmp_path / "all.toml").write_text("\n".join(lines))
    coverage = run(tmp_path, *QUICK, "--schedule", "all.toml", "--time-limit", "105")["coverage"]
    assert {name: coverage["faults"][name]["why"] for name in names if not coverage["faults"][name]["in_place"]} == {}
    assert all(coverage["faults"][name]["exercised"] for name in ("power", "disk_eio", "disk_full", "disk_slow"))
    assert all("noauto_da_alloc" in state["says"] for state in coverage["crash_states"])


def test_a_late_power_cut_loses_only_recent_writes(tmp_path):
    command = "redis-server --dir /data --save '' --appendonly yes --appendfsync no --protected-mode no"
    write_compose(tmp_path, {"db": {"image": copies.prepare_image(), "command": command, "volumes": ["/data"]}})
    (tmp_path / "late.toml").write_text('[[line]]\nat = "50s"\nfault = "power"\ntarget = "all"\nfor = "1s"\n')
    results = run(tmp_path, *QUICK, "--schedule", "late.toml", "--time-limit", "55", "--max-loss", "40s")
    assert results["valid"] is True
    assert results["at_end"][0]["on_no_node"] > 0
    assert results["at_end"][0]["acknowledged"] > 1500  # the load ran from the start, so there were old writes to keep
