"""A copy leaves its running original alone, cannot reach the host, and still sees its files and peers as the original does."""

import contextlib
import json
import os
import re
import secrets
import select
import socket
import subprocess

import pytest

from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.copies.lifecycle import open_copy
from splitbrain.harness.clusters.docker.engine.engine import Engine, run_labels
from splitbrain.harness.clusters.docker.engine.helper import run_once
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from splitbrain.harness.clusters.docker.network.endpoints import Endpoints
from splitbrain.harness.clusters.docker.network.inspector import Inspector
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.copies import CopySource
from testkit.harness import copies
from testkit.harness.copies import COMPOSE_VERSIONS, REDIS, run_splitbrain, use_compose, write_compose
from testkit.harness.docker_clusters import docker_unavailable_reason

pytestmark = [pytest.mark.docker, pytest.mark.timing, pytest.mark.slow]
SHORT = ["--healthy", "1", "--time-limit", "4", "--rate", "100", "--no-html", "--workload", "set", "-o", "T=0.3"]
SECRET = "n0t-f0r-the-run-folder"
READING_COMMANDS = {"ping", "hello", "client|setinfo", "client|setname", "info", "role", "config|get"}
# Calls the original by name, by address, and at its published port on the host. Then it writes to every mount.
CALLER = """
gateway=$(hostname -i | cut -d' ' -f1 | cut -d. -f1-3).1
for to in "$ADDRESS -p 6379" "$gateway -p $PORT" "announced -p $PORT"; do timeout 1 redis-cli -h $to set by copy & done
until redis-cli -h $NAME ping; do sleep 0.1; done
wait
for file in /named/mark /external/mark /device/mark /conf/mark /single /absent/mark; do echo copy > $file || exit 1; done
"""


def docker(*words):
    return subprocess.run(["docker", *words], capture_output=True, text=True, check=True).stdout.strip()


def run_nft(*words):
    with contextlib.closing(Engine()) as engine:
        return run_once(engine, ["nft", *words], run_labels("test", 0, "once")).out


def read_files(folder):
    return {path: (path.lstat().st_ctime_ns, path.is_file() and path.read_bytes()) for path in folder.rglob("*")}


def run_in(copy, service, script):
    filters = [f"--filter=label=com.docker.compose.{label}" for label in (f"project={copy.project}", f"service={service}")]
    return docker("exec", docker("ps", "-q", *filters).split()[0], "bash", "-c", script)


@pytest.fixture
def redis():
    if why := docker_unavailable_reason():
        pytest.skip(why)
    service = {"image": copies.prepare_image(), "command": ["redis-server", "--protected-mode", "no"]}
    tables = set(run_nft("list", "tables").splitlines())
    with copies.assert_nothing_remains():
        yield service
    assert not [line for line in run_nft("list", "tables").splitlines() if "splitbrain" in line and line not in tables]


def write_original(folder, name, image):
    """Write a project with everything that could tie a copy to it."""
    for part in ("data", "conf", "device", "build"):
        (folder / part).mkdir(parents=True)
    (folder / "single").write_text("original")
    (folder / ".env").write_text(f"TOKEN={SECRET}\n")
    (folder / "build/Dockerfile").write_text(f"FROM {image}\nENV EDITION=1\n")
    with contextlib.chdir(folder), socket.socket(socket.AF_UNIX) as listener:
        listener.bind("engine.sock")
    mounts = ["named:/named", "external:/external", "device:/device", "./conf:/conf:z", "./single:/single"]
    idle = {"image": image, "command": ["sleep", "600"]}
    db = {"build": "build", "image": f"{name}:1", "container_name": f"{name}-db", "command": REDIS, "ports": ["6379"]}
    db |= {"volumes": ["./data:/data", *mounts], "networks": ["default", "outer"], "env_file": ".env", "secrets": ["token"]}
    caller = {"image": image, "command": ["sh", "-c", CALLER.replace("$", "$$")], "profiles": ["caller"], "networks": ["outer"]}
    caller |= {"environment": ["ADDRESS", "PORT", f"NAME={name}-db"], "extra_hosts": ["announced:host-gateway"], "depends_on": ["db"]}
    caller |= {"volumes": [*mounts, "./absent:/absent"]}
    agent = {"image": helper_tag(), "entrypoint": ["python3", "-c", "import time; time.sleep(600)"]}  # Redis's image would make it a store
    agent |= {"network_mode": "host", "pid": "host", "devices": ["/dev/null:/dev/mine"], "volumes": ["./engine.sock:/engine.sock:ro"]}
    device = {"driver_opts": {"type": "none", "o": "bind", "device": str(folder / "device")}}
    external, fixed = {"external": True, "name": f"{name}-outer"}, {"ipam": {"config": [{"subnet": "198.19.253.0/24"}]}}
    return write_compose(
        folder,
        {"db": db, "caller": caller, "agent": agent, "fixed": idle | {"networks": ["fixed"]}},
        volumes={"named": {"name": f"{name}-named"}, "external": external, "device": device},
        networks={"default": {"name": f"{name}-inner"}, "outer": external, "fixed": fixed},
        secrets={"token": {"file": ".env"}},
    )


@contextlib.contextmanager
def run_original(file, name):
    with contextlib.ExitStack() as removal:
        for kind in ("network", "volume"):
            docker(kind, "create", f"{name}-outer")
            removal.callback(docker, kind, "rm", f"{name}-outer")
        removal.callback(subprocess.run, ["docker", "rmi", f"{name}:1"], capture_output=True)
        removal.callback(Compose().run, ["-f", str(file), "down", "--volumes", "--timeout", "0"])
        started = Compose().run(["-f", str(file), "up", "--detach"])
        assert not started.code, started.stderr
        docker("exec", f"{name}-db", "sh", "-c", "until redis-cli ping | grep PONG; do sleep 0.1; done")
        yield


def observe_original(folder, name):
    containers = sorted(docker("ps", "-aq", f"--filter=label=com.docker.compose.project={name}").split())
    return {
        "containers": [(each["Id"], each["State"], each["NetworkSettings"]) for each in json.loads(docker("inspect", *containers))],
        "files": read_files(folder),
        "volumes": docker("exec", f"{name}-db", "ls", "-lRA", "--full-time", "/named", "/external", "/device"),
        "tag": docker("inspect", "--format={{.Id}}", f"{name}:1"),
        "packets": docker("exec", f"{name}-db", "grep", "^Ip:", "/proc/net/snmp"),
    }


@pytest.mark.parametrize("version", [pytest.param("current", marks=pytest.mark.smoke), "legacy"])
def test_a_running_original_is_untouched(redis, version, tmp_path, monkeypatch):
    use_compose(version, monkeypatch)
    name = f"original{secrets.token_hex(3)}"
    folder = tmp_path / name
    file = write_original(folder, name, redis["image"])
    run = ["run", "redis", "--compose", file, "--profile", "caller", *SHORT]
    with run_original(file, name):
        network = json.loads(docker("inspect", f"{name}-db"))[0]["NetworkSettings"]
        port = network["Ports"]["6379/tcp"][0]["HostPort"]
        monkeypatch.setenv("PORT", port)
        monkeypatch.setenv("ADDRESS", network["Networks"][f"{name}-outer"]["IPAddress"])
        (folder / "build/Dockerfile").write_text(f"FROM {redis['image']}\nENV EDITION={name}\n")  # a build would move the tag
        before = observe_original(folder, name)

        with open_copy(CopySource((str(file),), profiles=("caller",), without=("fixed", "agent")), print) as copy:
            run_in(copy, "db", "timeout 20 sh -c 'until grep -qs copy /named/mark; do sleep 0.1; done'")  # the caller has tried
        assert observe_original(folder, name) == before

        refusal = run_splitbrain(tmp_path, *run, "--service", "db,agent").stderr
        assert all(word in refusal for word in ("network_mode", "pid", "devices", "engine.sock"))
        assert f"{name}_fixed" in run_splitbrain(tmp_path, *run).stderr
        done = run_splitbrain(tmp_path, *run, "--without", "fixed", "--nemesis", "kill")
        for tag in docker("images", "splitbrain/copy", "--format={{.Repository}}:{{.Tag}}").split():
            if name in docker("inspect", tag):
                docker("rmi", tag)

        assert done.returncode == 0
        assert "torn" in done.stderr
        assert "agent is left out" in done.stderr
        after = observe_original(folder, name)
        assert after.pop("packets") != before.pop("packets")  # the run has read its settings, so a packet of the copy would have been seen
        assert after == before
        commands = re.findall(r"cmdstat_([\w|]+)", docker("exec", f"{name}-db", "redis-cli", "info", "commandstats"))
        assert set(commands) <= READING_COMMANDS
        stored = [path for path in tmp_path.rglob("*") if path.is_file() and not path.is_relative_to(folder)]
        assert stored
        assert not [path for path in stored if SECRET.encode() in path.read_bytes()]


@pytest.mark.parametrize("version", COMPOSE_VERSIONS)
def test_a_copy_sees_its_files_and_peers_as_the_original_does(redis, version, tmp_path, monkeypatch):
    use_compose(version, monkeypatch)
    folder = tmp_path / "shop"
    for part in ("da ta$", "outer/inner"):
        (folder / part).mkdir(parents=True)
    (folder / "single").write_text("one\n")
    key = folder / "da ta$/key"
    key.touch(0o400)
    os.chown(key, os.getuid() or 999, -1)
    writer = redis | {"volumes": ["./da ta$$:/data", "./single:/single", "./outer:/outer"], "environment": {"TEXT": "$$a é😀 1e3"}}
    reader = redis | {"volumes": [".:/all:ro", "./outer/inner:/inner:ro", "./absent:/absent:ro"], "deploy": {"replicas": 2}}
    file = folder / "compose.yaml"
    file.write_text(json.dumps({"services": {"writer": writer, "reader": reader}}, ensure_ascii=False))
    before = read_files(folder)
    with open_copy(CopySource((str(file),)), print) as copy:
        run_in(copy, "writer", 'echo two >> /single; echo three > /outer/inner/new; echo "$TEXT" > /data/new')
        assert run_in(copy, "reader", "cat /all/single /inner/new /all/da*/new").splitlines() == ["one", "two", "three", "$a é😀 1e3"]
        assert run_in(copy, "writer", "stat -c '%u %a' /data/key") == f"{key.stat().st_uid} 400"
        answers = run_in(copy, "reader", "getent hosts shop-reader-1 shop_reader_2 shop-writer-1 writer.shop_default")
        assert len({line.split()[0] for line in answers.splitlines()}) == 3
    assert read_files(folder) == before


@pytest.mark.promise(name="no-shared-folder")
def test_a_folder_that_is_mounted_in_several_ways_is_one_in_the_copy(redis, tmp_path):
    (tmp_path / "state/inner").mkdir(parents=True)
    (tmp_path / "link").symlink_to(tmp_path / "state")
    volumes = {"state": {"driver_opts": {"type": "none", "o": "bind", "device": str(tmp_path / "state")}}}
    mounts = ["./state:/bound", "state:/named", "./link:/linked", "./link/inner:/inner"]
    file = write_compose(tmp_path, {"db": redis | {"volumes": mounts}}, volumes=volumes)
    with open_copy(CopySource((str(file),)), print) as copy:
        assert run_in(copy, "db", "echo one > /inner/new; cat /bound/inner/new /named/inner/new /linked/inner/new").split() == ["one"] * 3
    assert not (tmp_path / "state/inner/new").exists()


@pytest.mark.smoke
def test_a_link_cannot_lead_a_writable_mount_back_to_the_original(redis, tmp_path):
    for part in ("outer", "real"):
        (tmp_path / part).mkdir()
    (tmp_path / "outer/link").symlink_to(tmp_path / "real")
    file = write_compose(tmp_path, {"db": redis | {"volumes": ["./outer:/outer", "./outer/link:/data"]}})
    with pytest.raises(SetupError, match="outer/link"), open_copy(CopySource((str(file),)), print):
        pass


def is_received(copy, gateway, protocol):
    """Return whether the copy reaches a listener on the host."""
    family = socket.AF_INET6 if ":" in gateway else socket.AF_INET
    with socket.socket(family, socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM) as listener:
        listener.bind((gateway, 0))
        if protocol == "tcp":
            listener.listen()
        run_in(copy, "db", f"timeout 1 bash -c 'echo > /dev/{protocol}/{gateway}/{listener.getsockname()[1]}'; true")
        return bool(select.select([listener], [], [], 0.2)[0])


def test_the_host_reaches_the_copy_but_not_the_reverse(redis, tmp_path):
    pools = [{"subnet": "198.19.252.0/24", "gateway": "198.19.252.1"}, {"subnet": "fd5b:252::/64", "gateway": "fd5b:252::1"}]
    file = write_compose(tmp_path, {"db": redis}, networks={"default": {"enable_ipv6": True, "ipam": {"config": pools}}})
    ways = [(pool["gateway"], protocol) for pool in pools for protocol in ("tcp", "udp")]
    with open_copy(CopySource((str(file),)), print) as copy:
        for address in ("198.19.252.2", "fd5b:252::2"):
            socket.create_connection((address, 6379), 10).close()
        assert not [way for way in ways if is_received(copy, *way)]
        run_nft("delete", "table", "inet", f"splitbrain_copy_{copy.id}")
        assert [way for way in ways if is_received(copy, *way)] == ways  # so it was the firewall that stopped them


@pytest.mark.smoke
def test_a_client_cannot_follow_an_address_out_of_the_copy(redis, tmp_path):
    file = write_compose(tmp_path, {"db": redis})
    with contextlib.ExitStack() as stack:
        original = docker("run", "--detach", "--publish", "6379", redis["image"], *redis["command"])
        stack.callback(docker, "rm", "--force", "--volumes", original)
        engine = stack.enter_context(contextlib.closing(Engine()))
        outside = Inspector(engine).inspect(original)
        copy = stack.enter_context(open_copy(CopySource((str(file),)), print))
        inside = Inspector(engine).inspect(run_in(copy, "db", "hostname"))
        gateway = docker("network", "inspect", "--format={{(index .IPAM.Config 0).Gateway}}", f"{copy.project}_default")
        announced = [(outside.address, 6379), *((host, outside.published[6379]) for host in ("127.0.0.1", "localhost", gateway))]
        own = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        with contextlib.closing(Endpoints(engine, copy.id, os.getpid(), is_copy=True)) as endpoints:
            endpoints.follow("n1", inside)
            for address in (("db", 6379), (inside.address, 6379), own.getsockname()):
                socket.create_connection(address, 5).close()
            for address in announced:
                with pytest.raises(ConnectionRefusedError):
                    socket.create_connection(address, 5)
        for address in announced[:3]:
            socket.create_connection(address, 5).close()
