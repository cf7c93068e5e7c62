"""The tests of `./dev vm test`. They are outside tests/, because CI does not run them.

The fault agent's own tests run in the guest. Whole runs have the command on this machine and the nodes in the guest, as with Colima.
"""

import contextlib
import json
import subprocess
import sys

import pytest

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.images import ensure_images, helper_tag
from testkit.kubernetes.programs import LabError, run
from testkit.vm.machine import GUEST_SOURCE, SLOWDOWN, TOP, VirtualMachine

pytestmark = pytest.mark.timeout(1800)  # the first test may build the disk
ENGINES = {"rootful": False, "rootless": True}
SHOP_IMAGE = "shop-redis:latest"
FAULTS = {  # fault -> its options
    "partition": "",
    "delay": 'delay = "200ms"',
    "clock": 'offset = "5s"',
    "slow_cpu": "percent = 1",
    "pause": "",
    "kill": "",
}


@pytest.fixture(scope="module")
def machine():
    """The machine that is running, or else one that runs for these tests."""
    made = VirtualMachine()
    was_running = made.find_pid()
    try:
        made.up()
    except LabError as error:
        pytest.exit(str(error), returncode=254)
    yield made
    if not was_running:
        made.down()


def test_the_guest_has_systemd_cgroup_v2_apparmor_and_yama(machine):
    info = json.loads(run(*machine.use_engine(), "docker", "info", "--format", "{{json .}}"))
    assert (info["CgroupDriver"], info["CgroupVersion"]) == ("systemd", "2")
    assert "name=apparmor" in info["SecurityOptions"]
    assert machine.run_in_guest("sysctl", "-n", "kernel.yama.ptrace_scope") == "1\n"


def test_the_guests_network_ends_at_a_loopback_interface(machine):
    interfaces = json.loads(run(*machine.use_engine(), "ip", "-json", "link"))
    assert [each["ifname"] for each in interfaces if "UP" in each["flags"]] == ["lo"]


@pytest.mark.parametrize("selection", ["netem", "saturated and Lab-1000", "ends_during"])
def test_link_faults_in_the_guest(machine, selection):
    machine.copy_source()
    environment = ["env", "--chdir", GUEST_SOURCE, f"SPLITBRAIN_SLOWDOWN={SLOWDOWN}"]
    command = ["python3", "-m", "pytest", "--noconftest", "--tb=short", "tests/nemeses/links/test_links_conditions.py", "-k", selection]
    done = subprocess.run(machine.enter_guest(*environment, *command), stdin=subprocess.DEVNULL, capture_output=True, text=True)
    assert done.returncode == 0 and "skipped" not in done.stdout, done.stdout + done.stderr


@pytest.fixture(scope="module", params=ENGINES)
def shop(machine, request):
    """The words that run a command with the Engine on which the shop example is up."""
    rootless = ENGINES[request.param]
    with contextlib.closing(Engine()) as engine:
        ensure_images(engine, None, False, print)
    run("docker", "build", "--quiet", "--tag", SHOP_IMAGE, TOP / "examples" / "shop")
    machine.load_images([helper_tag(), SHOP_IMAGE], rootless)
    host = "unix:///run/user/1000/docker.sock" if rootless else "unix:///run/docker.sock"
    compose = ["docker", "--host", host, "compose", "--project-name", "shop", "--file", "-"]
    file = (TOP / "examples" / "shop-compose.yml").read_text()
    try:
        machine.run_in_guest(*compose, "up", "--detach", "--no-build", input=file)
        yield machine.use_engine(rootless)
    finally:
        machine.run_in_guest(*compose, "down", "--timeout", "0", input=file)


def run_on_shop(shop, folder, *options):
    load = ["--workload", "set", "--rate", "4", "--concurrency", "2", "--healthy", "3"]
    command = [*shop, sys.executable, "-P", "-m", "splitbrain", "run", "--compose", "shop", *load, *options]
    done = subprocess.run(command, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    assert "Traceback" not in done.stdout + done.stderr, done.stdout + done.stderr
    return done


def test_faults_on_a_replica_take_effect_and_lose_nothing(shop, tmp_path):
    lines = [
        f'[[line]]\nfault = "{fault}"\ntarget = "replica1"\nat = "{8 * number}s"\nfor = "6s"\n{options}\n'
        for number, (fault, options) in enumerate(FAULTS.items())
    ]
    (tmp_path / "faults.toml").write_text("\n".join(lines))
    done = run_on_shop(shop, tmp_path, "--schedule", "faults.toml", "--time-limit", "70", "--json")
    assert done.returncode == 0, done.stdout + done.stderr
    coverage = json.loads(done.stdout)["coverage"]["faults"]
    assert {fault for fault in FAULTS if coverage[fault]["exercised"]} == set(FAULTS)
    assert run(*shop, "docker", "ps", "--all", "--format", "{{.State}}").split() == ["running"] * 3


@pytest.mark.parametrize("shop", ["rootless"], indirect=True)
def test_a_fault_that_needs_root_is_named_before_the_load_and_ends_in_unknown(shop, tmp_path):
    done = run_on_shop(shop, tmp_path, "--nemesis", "scheduling", "--time-limit", "5")
    assert done.returncode == 2, done.stdout + done.stderr
    output = done.stderr + done.stdout
    assert output.index("CAP_SYS_NICE") < output.index("load without faults")
