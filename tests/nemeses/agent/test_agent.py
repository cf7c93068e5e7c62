"""Tests that the agent's faults end whenever it is killed or the harness goes silent, observed on nodes in namespaces."""

import ast
import asyncio
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from splitbrain.harness.clusters.backends import agent_link, heartbeat
from splitbrain.harness.clusters.ssh.files import agent_archive
from splitbrain.nemeses.agent import effects
from splitbrain.nemeses.agent.undo.ledger import Ledger
from testkit.nemeses.lab import AGENT, Lab, bare_agent, needs_lab, until
from testkit.programs import needs_programs

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


@pytest.fixture(scope="module")
def lab():
    made = Lab()
    yield made
    made.close()


def state(pid):
    with open(f"/proc/{pid}/stat") as file:
        return file.read().rpartition(")")[2].split()[0]


def inject_three_faults(lab, ask):
    """Block n1 from n2, pause n3 and shift n1's clock by 5 s, and verify all three from outside."""
    places = lab.places()
    assert ask("cut", token="1", pairs=[["n1", "n2"]], nodes=places)["in_place"]
    assert ask("pause", token="2", nodes={"n3": places["n3"]})["in_place"]
    assert ask("skew", token="3", clocks={"n1": {"offset_ns": 5_000_000_000}}, nodes=places)["in_place"]
    assert state(lab.services["n3"].pid) == "T"
    assert abs(lab.ask("n1")["skew"] - 5e9) < 1e6
    assert "1" not in lab.hears("n2")


def is_healthy(lab):
    return state(lab.services["n3"].pid) != "T" and abs(lab.ask("n1")["skew"]) < 1e6 and "1" in lab.hears("n2", 0.1)


@pytest.mark.slow
@needs_lab
def test_closing_stdin_heals_at_once(lab):
    with bare_agent(lab.agent_argv()) as ask:
        ask("open", run=lab.run_id)
        inject_three_faults(lab, ask)
        assert f"splitbrain_{lab.run_id}" in lab.tables()
        ask.process.stdin.close()
        assert until(lambda: is_healthy(lab), 2) < 1
        assert ask.process.wait(5) == 0
    assert lab.tables() == ""


@needs_lab
@needs_programs("nft")
def test_nft_accepts_the_fractional_lease_of_a_slightly_busy_machine(lab):
    program = (
        "from splitbrain.nemeses.agent.quality.nft_intercept import Ledger, NftInterceptor\n"
        "NftInterceptor('busy', 8.4, Ledger()).set_intercepted({('192.0.2.1', '192.0.2.2'): None})"
    )
    subprocess.run(["nsenter", "--net=" + lab.netns("home"), sys.executable, "-P", "-c", program], check=True)
    assert "splitbrain_busy_held" in lab.tables()
    # The lab is shared with the tests below, which expect no table.
    subprocess.run(["nsenter", "--net=" + lab.netns("home"), "nft", "delete", "table", "bridge", "splitbrain_busy_held"], check=True)


@pytest.mark.slow
@needs_lab
def test_heartbeats_keep_faults_and_silence_heals_them(lab):
    with bare_agent(lab.agent_argv()) as ask:
        ask("open", run=lab.run_id, silence_s=1.0, lease_s=3)
        inject_three_faults(lab, ask)
        for _ in range(8):  # twice the silence limit, and the length of a lease, in beats
            time.sleep(0.5)
            ask.process.stdin.write('{"do": "beat"}\n')
        assert state(lab.services["n3"].pid) == "T" and "1" not in lab.hears("n2", 0.1)
        until(lambda: is_healthy(lab), 3)


SILENT_AGENT = """
import os, sys, time
sys.path.insert(0, sys.argv[1])
from splitbrain.nemeses.agent.undo.ledger import Ledger
from splitbrain.nemeses.agent.undo.watchdog import fork_agent, watch
is_agent, pipe, other = fork_agent()
if not is_agent:
    sys.exit(watch(pipe, other))
Ledger(pipe).record("run", "r1", 0.2)
os.fork() or os.write(1, str(os.getpid()).encode())
os.close(1), os.close(2), time.sleep(60)
"""


def test_silent_agent_is_killed_even_if_its_child_holds_the_pipe():
    done = subprocess.run([sys.executable, "-c", SILENT_AGENT, str(AGENT.parent.parent)], capture_output=True, text=True, timeout=20)
    os.kill(int(done.stdout), signal.SIGKILL)
    assert done.returncode == 3 and done.stderr == "it hung for 0.2 s, so its watchdog killed it\n", done


@pytest.mark.parametrize(("end", "code", "says"), [("os.kill(os.getpid(), 9)", 3, "it was killed by signal 9\n"), ("os._exit(0)", 0, "")])
def test_watchdog_says_only_if_a_signal_ended_the_agent(end, code, says):
    program = SILENT_AGENT.partition("Ledger(pipe)")[0] + end
    done = subprocess.run([sys.executable, "-c", program, str(AGENT.parent.parent)], capture_output=True, text=True, timeout=20)
    assert (done.returncode, done.stderr) == (code, says)


@pytest.mark.slow
@needs_lab
@pytest.mark.parametrize("victim", ["pid", "watchdog"])
def test_agent_and_watchdog_each_heal_if_the_other_is_killed(lab, victim):
    with bare_agent(lab.agent_argv()) as ask:
        pids = ask("open", run=lab.run_id)
        inject_three_faults(lab, ask)
        os.kill(pids[victim], signal.SIGKILL)
        assert until(lambda: is_healthy(lab), 3) < 2
    until(lambda: lab.tables() == "", 2)


@needs_lab
def test_process_stopped_by_someone_else_stays_stopped_when_agent_dies(lab):
    """Another run's pause of the same node, say."""
    theirs = lab.services["n3"].pid
    os.kill(theirs, signal.SIGSTOP)
    try:
        with bare_agent(lab.agent_argv()) as ask:
            pids = ask("open", run=lab.run_id)
            assert ask("pause", token="1", nodes={name: lab.places()[name] for name in ("n2", "n3")})["in_place"]
            os.kill(pids["pid"], signal.SIGKILL)
            until(lambda: state(lab.services["n2"].pid) != "T", 3)
            assert ask.process.wait(5) == 3 and state(theirs) == "T"
    finally:
        os.kill(theirs, signal.SIGCONT)


@pytest.mark.slow
@needs_lab
def test_partition_expires_and_heal_cleans_up_after_agent_and_watchdog_are_killed(lab):
    with bare_agent(lab.agent_argv()) as ask:
        pids = ask("open", run=lab.run_id, lease_s=1.0)
        inject_three_faults(lab, ask)
        os.kill(pids["watchdog"], signal.SIGSTOP)  # so that it cannot heal after the agent
        os.kill(pids["pid"], signal.SIGKILL)
        os.kill(pids["watchdog"], signal.SIGKILL)
    until(lambda: "1" in lab.hears("n2", 0.1), 3)
    heal = [*lab.agent_argv(), "heal", lab.run_id, str(lab.services["n3"].pid)]
    done = json.loads(subprocess.run(heal, capture_output=True, check=True, text=True).stdout)
    assert len(done["removed"]) == 5 and done["left"] == []  # the table, pauses of n3 and its holder, clocks of n1 and its holder
    assert is_healthy(lab) and lab.tables() == ""
    again = json.loads(subprocess.run(heal, capture_output=True, check=True, text=True).stdout)
    assert again == {"removed": [], "left": []}


@pytest.mark.slow
@needs_lab
def test_hung_agent_is_killed_and_its_faults_undone(lab):
    with bare_agent(lab.agent_argv()) as ask:
        pids = ask("open", run=lab.run_id, lease_s=2.0)
        inject_three_faults(lab, ask)
        os.kill(pids["pid"], signal.SIGSTOP)
        assert until(lambda: is_healthy(lab), 6) < 4  # the watchdog waits for as long as a lease


SLOW_COMMAND = {
    "do": "heard",
    "nonce": "00",
    "sent": [["192.0.2.1", "192.0.2.2", 0]],
    "wait_s": 0.6,
}  # waits for a probe that never arrives


@pytest.mark.slow
@needs_lab
def test_agent_with_many_slow_commands_is_not_considered_hung(lab):
    with bare_agent(lab.agent_argv()) as ask:
        opened = ask("open", run=lab.run_id, lease_s=2.0)
        assert ask("cut", token="1", pairs=[["n1", "n2"]], nodes=lab.places())["in_place"]
        ask.process.stdin.write("".join(json.dumps({"id": 100 + i, **SLOW_COMMAND}) + "\n" for i in range(5)))
        assert [json.loads(ask.process.stdout.readline())["id"] for _ in range(5)] == [100, 101, 102, 103, 104]
        assert "1" not in lab.hears("n2", 0.05) and os.path.exists(f"/proc/{opened['pid']}")
        assert ask("undo", token="1")["exercised"]


@pytest.mark.slow
@needs_lab
async def test_queued_command_does_not_time_out_while_agent_answers_others(lab, monkeypatch):
    link = agent_link.AgentLink()
    await link.start(lab.agent_argv())
    try:
        await link.call("open", run=lab.run_id)
        monkeypatch.setattr(agent_link, "COMMAND_LIMIT_S", 1.0)
        monkeypatch.setenv("SPLITBRAIN_SLOWDOWN", "1")
        slow = {name: value for name, value in SLOW_COMMAND.items() if name != "do"}
        found = await asyncio.gather(*(link.call("heard", **slow) for _ in range(4)))  # the last one waits for 2.4 s
        assert found == [{"arrived": []}] * 4
        with pytest.raises(agent_link.AgentGone, match="did not answer heard within 1 s"):
            await link.call("heard", **{**slow, "wait_s": 3.0})
    finally:
        await link.close()


@pytest.mark.slow
@needs_lab
def test_faults_last_until_the_harness_loop_hangs(lab):
    # Heartbeats continue until "alive_until". Once the silence limit has passed after that, no fault may be left.
    command = [sys.executable, "-I", "-u", heartbeat.__file__, "--", *lab.agent_argv()]
    with bare_agent(command) as ask:
        ask("open", run=lab.run_id, silence_s=1.5)
        ask.process.stdin.write(json.dumps({"alive_until": time.monotonic() + 2.5}) + "\n")
        inject_three_faults(lab, ask)
        time.sleep(1.8)  # longer than the silence limit: the beats alone hold it
        assert state(lab.services["n3"].pid) == "T"
        until(lambda: is_healthy(lab), 4)


@pytest.mark.slow
@needs_lab
def test_killing_the_harness_ends_heartbeats_and_agent(lab):
    program = f"import subprocess, sys, time; p = subprocess.Popen({[sys.executable, '-I', heartbeat.__file__, '--', *lab.agent_argv()]!r}"
    program += ", stdin=subprocess.PIPE, start_new_session=True); time.sleep(60)"
    loop = subprocess.Popen([sys.executable, "-c", program])
    agents = []
    until(lambda: agents.extend(pid for pid in descendant_pids(loop.pid) if pid not in agents) or len(agents) >= 3, 5)
    loop.kill()
    loop.wait()
    until(lambda: not any(os.path.exists(f"/proc/{pid}") for pid in agents), 3)


def descendant_pids(pid):
    """Return the pids of all descendants."""
    found = []
    for line in subprocess.run(["ps", "-eo", "pid,ppid", "--no-headers"], capture_output=True, text=True).stdout.splitlines():
        child, parent = map(int, line.split())
        if parent == pid:
            found += [child, *descendant_pids(child)]
    return found


@pytest.mark.slow
@needs_lab
def test_partition_without_nft_uses_policy_rules_at_the_receiver(lab, monkeypatch):
    monkeypatch.setenv("PATH", "/nowhere")
    tools = shutil.which("nsenter", path=os.defpath)
    argv = [tools, *lab.agent_argv()[1:]]
    code = (
        "import sys; sys.path.insert(0, sys.argv.pop(1)); import splitbrain.nemeses.agent.network.nft as n; "
        "n.shutil.which = lambda *a, **k: None; from splitbrain.nemeses.agent.serve import main; sys.exit(main([]))"
    )
    with bare_agent([*argv[:3], "-c", code, str(AGENT.parents[1])]) as ask:
        opened = ask("open", run=lab.run_id)
        agent, links = opened["pid"], opened["mechanisms"]["links"]
        assert links["name"] == "blackhole policy rules at the receiver" and "nft is not installed" in links["why"]
        monkeypatch.undo()
        found = ask("cut", token="1", pairs=[["n1", "n2"], ["n3", "n2"], ["n2", "n3"]], nodes=lab.places())
        assert found["in_place"] and all(pair["proof"] == "probe" for pair in found["pairs"]), found
        assert (lab.hears("n2"), lab.hears("n3")) == (set(), {"1", "1v6"})
        ask("cut", token="2", pairs=[["n1", "n2"]], nodes=lab.places())
        time.sleep(0.3)
        figures = ask("undo", token="1")
        assert figures["exercised"] and figures["in_place"] and all(pair["dropped"] > 5 for pair in figures["pairs"]), figures
        assert lab.hears("n2") == {"3", "3v6"}
        os.kill(agent, signal.SIGKILL)
        until(lambda: lab.hears("n2", 0.1) == {"1", "1v6", "3", "3v6"}, 3)
    for name in ("n2", "n3"):
        rules = subprocess.run(["nsenter", "--net=" + lab.netns(name), "ip", "rule"], capture_output=True, text=True).stdout
        assert "blackhole" not in rules and rules.startswith("0:\tfrom all lookup local"), rules
    assert lab.ask("n1")["errors"] == []


@pytest.mark.slow
def test_agent_needs_only_python_3_9_standard_library():
    for path in AGENT.rglob("*.py"):
        tree = ast.parse(path.read_text(), feature_version=(3, 9))
        imported = {alias.name for node in ast.walk(tree) if isinstance(node, ast.Import) for alias in node.names}
        imported |= {node.module for node in ast.walk(tree) if isinstance(node, ast.ImportFrom) and not node.level}
        assert {name.split(".")[0] for name in imported} <= sys.stdlib_module_names | {"splitbrain_agent"}, path


@pytest.mark.slow
@pytest.mark.parametrize("how", ["folder", "zip", "python3.9"])
def test_the_agent_runs_as_a_folder_as_a_zip_and_on_old_python(tmp_path, how):
    target, python = str(AGENT), sys.executable
    if how == "zip":
        target = str(tmp_path / "agent.zip")
        Path(target).write_bytes(agent_archive())
    if how == "python3.9":
        python = shutil.which("python3.9") or ""
        if not python or subprocess.run([python, "-c", ""]).returncode:
            pytest.skip("no python3.9 here")
    with bare_agent([python, "-I", "-u", target]) as ask:
        found = ask("open", run="t", links=False)
        assert found["mechanisms"]["pause"]["works"]
        assert ask("traces") == {"traces": []}


def test_bug_in_a_command_is_reported_and_agent_keeps_running():
    with bare_agent([sys.executable, "-I", "-u", str(AGENT)]) as ask:
        ask("open", run="t", links=False)
        with pytest.raises(AssertionError, match=r"internal error in the fault agent: KeyError: 'limits' .*line"):
            ask("limit", token="1", nodes={})
        assert ask("traces") == {"traces": []}


def test_error_in_periodic_work_is_reported_in_the_undo_evidence(monkeypatch):
    held = effects.Effects(Ledger())
    monkeypatch.setattr(type(held.dns), "fault_ids", property(lambda dns: ["1"]))
    monkeypatch.setattr(held.dns, "tick", lambda: [].pop())
    held.tick()
    monkeypatch.setattr(held.dns, "undo", lambda token: {"exercised": True, "in_place": True})
    assert "pop from empty list" in held.undo("1")["why"] and "why" not in held.undo("1")
    monkeypatch.setattr(held.dns, "undo", lambda token: {}[token])
    found = held.undo("1")
    assert not found["in_place"] and "KeyError" in found["why"]
