"""Real containers whose data is not where its name, or the Compose file, suggests."""

import contextlib
import json
import re
import secrets
import time
from io import BytesIO
from pathlib import Path

import pytest

from splitbrain.harness.cli.diagnostics.container_hazards import survey_containers
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.facts import storage
from splitbrain.harness.core.nemesis.fault_gate import judge_faults, load_faults
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.run.preparation.survey import inspect_project
from testkit.harness import copies
from testkit.harness.copies import run_splitbrain, write_compose
from testkit.harness.docker_clusters import docker_unavailable_reason

pytestmark = [pytest.mark.docker, pytest.mark.slow]
QUICK = ["--healthy", "2", "--rate", "60", "--workload", "set", "-o", "T=0.5", "--time-limit", "6", "--no-html"]
SERVER = "redis-server --protected-mode no --appendonly yes"
needs_disks = pytest.mark.skipif(not Path("/dev/loop-control").exists(), reason="no loop devices")


@pytest.fixture(autouse=True)
def api():
    if why := docker_unavailable_reason():
        pytest.skip(why)
    with copies.assert_nothing_remains(), contextlib.closing(Engine()) as engine:
        yield engine.api


@pytest.fixture
def removal():
    with contextlib.ExitStack() as stack:
        yield stack


def run(folder, *words):
    """Return the results, and the ids of the copies that were started."""
    done = run_splitbrain(folder, "run", *words, "--compose", "compose.yaml", *QUICK)
    (results,) = folder.glob("store/2*/results.json")
    return json.loads(results.read_text()), re.findall(r"as the project sb-(\w+)", done.stderr)


@pytest.mark.parametrize(("folder", "is_at_risk"), [("/fast", True), ("/dev/shm", True), ("/srv", False)])
@pytest.mark.smoke
def test_data_in_memory_is_neither_killed_nor_left_to_a_watcher(api, removal, folder, is_at_risk):
    name, image = f"memory-{secrets.token_hex(3)}", copies.prepare_image()
    api.create_volume(name, driver_opts={"type": "tmpfs", "device": "tmpfs"})
    removal.callback(api.remove_volume, name)
    host, check = api.create_host_config(binds=[f"{name}:/fast"]), {"test": "redis-cli ping", "interval": 200_000_000}
    server = api.create_container(image, f"{SERVER} --dir {folder}", name=name, host_config=host, healthcheck=check, labels={name: "true"})
    watcher = api.create_container(image, "sh -c 'sleep 600' autoheal", environment={"AUTOHEAL_CONTAINER_LABEL": name})
    for container in (server, watcher):
        removal.callback(api.remove_container, container, force=True, v=True)
        api.start(container)
    while api.inspect_container(name)["State"]["Health"]["Status"] == "starting":
        time.sleep(0.1)
    withheld = judge_faults(load_faults(), survey_containers(Attach(containers=(name,)))[name]).withheld
    print(withheld.get("pause"))
    assert ("kill" in withheld, "pause" in withheld) == (is_at_risk, is_at_risk)


@pytest.mark.parametrize(("second_file", "is_shared"), [("dump.rdb", True), ("second.rdb", False)])
def test_a_volume_and_a_bind_mount_of_one_folder_are_seen_to_be_shared(api, removal, tmp_path, second_file, is_shared):
    name = f"shared-{secrets.token_hex(3)}"
    api.create_volume(name, driver_opts={"type": "none", "o": "bind", "device": str(tmp_path)})
    removal.callback(api.remove_volume, name)
    servers = {f"{name}-a": (name, "/a", "dump.rdb"), f"{name}-b": (tmp_path, "/b", second_file)}
    for server, (source, point, file) in servers.items():
        command = f"redis-server --protected-mode no --dir {point} --dbfilename {file}"
        api.create_container(copies.prepare_image(), command, name=server, host_config=api.create_host_config(binds=[f"{source}:{point}"]))
        removal.callback(api.remove_container, server, force=True, v=True)
        api.start(server)
        next(line for line in api.logs(server, stream=True, follow=True) if b"Ready to accept" in line)
    systems = inspect_project(Attach(containers=tuple(servers)), {}).systems
    assert [any(shared.is_in_effect for shared in system.shared_data) for system in systems] == [is_shared] * 2


def test_a_helper_finds_an_unknown_programs_data_if_this_process_cannot(api, removal, monkeypatch):
    name = f"unknown-{secrets.token_hex(3)}"
    api.create_container(copies.prepare_image(), "sh -c 'mkdir /srv/mine; exec 3>/srv/mine/1; echo ready; exec sleep 600'", name=name)
    removal.callback(api.remove_container, name, force=True, v=True)
    api.start(name)
    next(api.logs(name, stream=True, follow=True))
    monkeypatch.setattr(storage.file_probe, "probe_container", lambda *_: storage.NOTHING_PROBED)
    (container,) = inspect_project(Attach(containers=(name,)), {}).unknown
    assert container.data_folders == ("/srv/mine",)


@needs_disks
@pytest.mark.parametrize(("volumes", "starts"), [([], 1), (["/unused"], 2)])
def test_a_power_cut_reaches_the_working_folder(volumes, starts, tmp_path):
    service = {"image": copies.prepare_image(), "command": f"{SERVER} --appendfsync no", "working_dir": "/var/cache/redis"}
    write_compose(tmp_path, {"db": service | {"volumes": volumes}})
    results, started = run(tmp_path, "--schedule", "blackout", "--keep")
    run_splitbrain(tmp_path, "heal", started[-1])  # only that one may have been kept
    assert (results["valid"], len(started)) == (False, starts)
    assert results["coverage"]["faults"]["power"]["exercised"]


@needs_disks
def test_a_power_cut_of_an_unused_disk_does_not_count_but_its_loss_does(tmp_path):
    write_compose(tmp_path, {"db": {"image": copies.prepare_image(), "command": "redis-server --protected-mode no --dir /srv"}})
    results, _ = run(tmp_path, "--schedule", "blackout")
    assert not results["coverage"]["faults"]["power"]["exercised"]
    assert results["valid"] is False
    assert results["fixes"]


@pytest.mark.parametrize(
    ("first_step", "volumes", "is_valid"),
    [
        ("rm -rf /app/data/*", ["/app/data"], False),
        ("test ! -e /app/v1 -a -e /app/v2", ["/app/data"], True),
        ("test ! -e /app/v1 -a -e /app/v2", [], False),
    ],
    ids=["erasing", "anonymous-volume", "no-volume"],
)
def test_an_upgrade_runs_the_new_program_on_the_data_that_up_would_keep(api, removal, first_step, volumes, is_valid, tmp_path):
    name = f"store-{secrets.token_hex(3)}"
    for version, step in ((1, "true"), (2, first_step)):
        script = rf'{step}\nmkdir -p /app/data\nexec {SERVER} "$@"\n'
        dockerfile = f"FROM {copies.prepare_image()}\nRUN mkdir /app && touch /app/v{version} && printf '{script}' >/app/server\n"
        list(api.build(fileobj=BytesIO(dockerfile.encode()), tag=f"{name}:{version}", rm=True))
        removal.callback(api.remove_image, f"{name}:{version}")
    command = "sh -e /app/server --dir /app/data --appendfsync always"
    write_compose(tmp_path, {"db": {"image": f"{name}:1", "command": command, "volumes": volumes}})
    (tmp_path / "upgrade.toml").write_text(f'[[line]]\nat = "1s"\nfault = "upgrade"\ntarget = "all"\nimage = "{name}:2"\n')
    results, _ = run(tmp_path, "redis", "--schedule", "upgrade.toml")
    assert results["valid"] is is_valid
    assert "emptied" not in results["tested"]["changed"]
