"""The commands on an imitation of Ubuntu 24.04 without root (testkit/ubuntu): they work, or say which setting is in the way."""

import json
import re

import pytest

from splitbrain.harness.store.events import read_events
from testkit.ubuntu import imitate_ubuntu, imitation_unavailable_reason

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.skipif(bool(imitation_unavailable_reason()), reason=imitation_unavailable_reason()),
]


@pytest.fixture(scope="module")
def machine():
    with imitate_ubuntu() as imitation:
        yield imitation


@pytest.fixture
def ubuntu(machine):
    machine.configure()
    return machine


YAMA_PROBE = """
import ctypes, os, subprocess, sys
def open_memory(pid):
    return subprocess.run([sys.executable, "-c", f"open('/proc/{pid}/mem')"], capture_output=True).returncode == 0
def start(prepare):
    command = ["sh", "-c", "cat <&1 >/dev/null & echo $! >&2; wait"]
    shell = subprocess.Popen(command, stdout=idle, stderr=subprocess.PIPE, preexec_fn=prepare)
    return shell.pid, int(shell.stderr.readline())
idle, _ = os.pipe()
me = os.getpid()
plain, _ = start(None)
named, its_child = start(lambda: ctypes.CDLL(None).prctl(0x59616D61, me, 0, 0, 0))
try:
    descendant = bool(open(f"/proc/{its_child}/mem"))
except PermissionError:
    descendant = False
print(descendant, open_memory(plain), open_memory(named), open_memory(its_child))
"""


@pytest.mark.parametrize(("scope", "allowed"), [(0, "True True True True"), (1, "True False True False"), (2, "False False False False")])
def test_the_imitation_follows_yamas_rules(ubuntu, scope, allowed):
    ubuntu.configure(ptrace_scope=scope)
    assert ubuntu.run(ubuntu.python, "-I", "-c", YAMA_PROBE).stdout.strip() == allowed


def test_the_imitation_allows_a_user_namespace_but_no_capability_in_it(ubuntu):
    assert ubuntu.run("unshare", "--user", "true").returncode == 0
    assert ubuntu.run("unshare", "--map-root-user", "true").returncode == 1
    ubuntu.configure(restrict_userns=0)
    assert ubuntu.run("unshare", "--map-root-user", "true").returncode == 0


def test_doctor_names_apparmors_setting(ubuntu):
    output = " ".join(ubuntu.splitbrain("doctor", "--cluster", "local", env={"COLUMNS": "500"}).stdout.split())
    assert "sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0" in output and "userns_clone" not in output


def test_the_demo_finds_the_bug_and_passes_the_fix_under_partitions_and_clock_skew(ubuntu):
    done = ubuntu.splitbrain("demo", "--quiet", "--store", "demo")
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.findall(r"^(?:IN)?VALID", done.stdout, re.MULTILINE) == ["INVALID", "VALID"]
    assert re.search(r"faults .*clock ×\d+", done.stdout)
    stored = [json.loads(path.read_text()) for path in ubuntu.home.glob("demo/*quorum_store*/results.json")]
    (coverage,) = [results["coverage"] for results in stored if results["valid"] is True]
    assert all(facts["possible"] and facts["exercised"] for facts in coverage["faults"].values()) and not coverage.get("out_of_reach")
    events = [event for path in ubuntu.home.glob("demo/*quorum_store*/events.jsonl") for event in read_events(path).for_users()]
    assert [event["mode"] for event in events if event["event"] == "cluster"] == ["relay", "relay"]


# Runs the code in argv[1] with a `lab`, whose node has the script in argv[2], and prints its `result` or its error.
IN_LAB = """
import asyncio, json, pathlib, sys, tempfile
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.protocols.fault_backend import ClockChange
from splitbrain.nemeses.agent.clock.clocks import is_patched
from testkit.nemeses.traced_lab import traced_lab, wait_until
async def main():
    async with traced_lab(pathlib.Path(tempfile.mkdtemp(dir="."))) as lab:
        script = sys.argv[1]
{steps}
try:
    print(json.dumps(asyncio.run(main())))
except SplitbrainError as error:
    print(json.dumps(str(error)))
"""
RENAME = "open('a', 'w').close()\nos.rename('a', 'b')\ntime.sleep(600)"
FORK = "if os.fork():\n    os.wait()\n"
CHILD_REFUSAL = r"with kernel.yama.ptrace_scope=1 only a service's first process can be traced, not its child \d+; hint: sudo sysctl"
SKEW = [
    "await lab.plane.open()",
    "await lab.run(script)",
    "await wait_until((lab.data / 'ready').exists)",
    "evidence = await lab.plane.skew('t', {'n1': ClockChange(offset_ns=10**10)})",
    "return evidence['in_place'], is_patched(lab.process.pid), evidence.get('why', '')",
]
IDLE = "open('ready', 'w').close()\ntime.sleep(600)"


def run_in_lab(ubuntu, script, *steps):
    program = IN_LAB.format(steps="\n".join(" " * 8 + step for step in steps))
    return json.loads(ubuntu.run(ubuntu.python, "-P", "-c", program, script, timeout=120).stdout)


def test_a_services_clock_is_skewed(ubuntu):
    assert run_in_lab(ubuntu, IDLE, *SKEW) == [True, True, ""]


def test_no_clock_of_a_service_with_children_is_touched_and_the_setting_is_named(ubuntu):
    in_place, is_patched, why = run_in_lab(ubuntu, FORK + IDLE, *SKEW)
    assert not in_place and not is_patched and re.search(CHILD_REFUSAL, why)
    ubuntu.configure(ptrace_scope=0)
    assert run_in_lab(ubuntu, FORK + IDLE, *SKEW) == [True, True, ""]


HIT = ["await lab.arm('before rename')", "await lab.run(script)", "return (await lab.hit()).path"]


def test_a_crash_point_is_hit(ubuntu):
    assert run_in_lab(ubuntu, RENAME, *HIT) == "a"


def test_a_childs_call_that_cannot_be_read_is_not_left_out_silently(ubuntu):
    steps = ["await lab.run(script)", "await wait_until((lab.data / 'b').exists)", "return await lab.points.take_calls()"]
    assert re.search(f"could not read a system call of n1 .{CHILD_REFUSAL}", run_in_lab(ubuntu, FORK + RENAME, *steps))


def test_a_child_that_cannot_be_held_is_reported(ubuntu):
    script = FORK + "os.fsync(os.open('a', os.O_CREAT))\n" + IDLE
    steps = ["await lab.arm('before fsync')", *SKEW[1:3], "return await lab.points.release('p')"]
    assert re.search(f"could not be held: {CHILD_REFUSAL}", run_in_lab(ubuntu, script, *steps))


MECHANISMS = """
import json
from splitbrain.nemeses.agent.clock.preflight import clock_mechanism
print(json.dumps([clock_mechanism(is_named=True), clock_mechanism(is_named=False)]))
"""


def test_the_preflight_check_fails_for_nodes_that_name_no_tracer(ubuntu):
    named, unnamed = json.loads(ubuntu.run(ubuntu.python, "-P", "-c", MECHANISMS).stdout)
    assert named["works"] and unnamed["why"] == "kernel.yama.ptrace_scope=1 forbids tracing the nodes"


@pytest.mark.parametrize(("scope", "hint"), [(2, "sudo sysctl kernel.yama.ptrace_scope=1"), (3, "below 3 in sysctl.d and reboot")])
def test_a_stricter_scope_is_named_before_any_node_starts(ubuntu, scope, hint):
    ubuntu.configure(ptrace_scope=scope)
    why = f"kernel.yama.ptrace_scope={scope} forbids tracing the nodes"
    clock, _ = json.loads(ubuntu.run(ubuntu.python, "-P", "-c", MECHANISMS).stdout)
    assert (clock["works"], clock["why"]) == (False, why) and hint in clock["mend"]
    error = run_in_lab(ubuntu, RENAME, *HIT)
    assert f"system calls cannot be traced: {why}" in error and hint in error
