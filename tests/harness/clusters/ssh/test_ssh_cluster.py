"""The ssh cluster on real hosts: host keys and logins, running nodes, faults, and that nothing is left however a run ends."""

import asyncio
import json
import os
import signal
import time

import pytest
import pytest_asyncio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from splitbrain.harness.clusters.ssh.cluster import SshCluster
from splitbrain.harness.core.protocols.cluster import ClusterSpec, Ssh
from splitbrain.harness.core.protocols.fault_backend import ClockChange
from splitbrain.harness.core.protocols.recipe import Service
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.store.events import read_events
from testkit.harness.docker_target import Echo, query_node
from testkit.harness.ssh_hosts import Hosts
from testkit.harness.stored_events import to_pair
from testkit.nemeses.link_talk import EchoServer
from testkit.nemeses.link_talk import measure_link as measure
from testkit.nemeses.tour import LASTING_FAULTS, RESTART_FAULTS, Tour
from tests.harness.runs import find_only_run, splitbrain, start_command, wait_for_phase, wait_until_false
from tests.harness.ssh_clusters import ALL, KILL_ALL, check_docker, run_doctor

SECOND = 1_000_000_000


pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timing,
    pytest.mark.docker,
    pytest.mark.skipif(bool(check_docker()), reason=check_docker() or "Docker"),
]

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root: it enters the hosts' network namespaces")
in_loop = pytest.mark.asyncio(loop_scope="module")


@pytest.fixture(scope="module")
def hosts(tmp_path_factory):
    made = Hosts(tmp_path_factory.mktemp("home"))
    yield made
    made.close()


def make_home(hosts, tmp_path, known="", key=True):
    """Create another HOME with the same keys and different known hosts."""
    ssh = tmp_path / ".ssh"
    ssh.mkdir()
    for name in ("config", *(["id_ed25519"] if key else [])):
        (ssh / name).write_bytes((hosts.home / ".ssh" / name).read_bytes())
        (ssh / name).chmod(0o600)
    (ssh / "known_hosts").write_text(known)
    return str(tmp_path)


def test_an_unknown_host_is_refused_until_it_is_accepted(hosts, tmp_path):
    home, known = make_home(hosts, tmp_path), (hosts.home / ".ssh" / "known_hosts").read_text()
    output, code = run_doctor(hosts, "--ssh-hosts", "n1", HOME=home)
    assert code == 2 and "is not in" in output and "ssh-keyscan -p 22" in output and "--ssh-accept-new" in output, output
    assert "SHA256:" in output and (tmp_path / ".ssh" / "known_hosts").read_text() == ""
    output, code = run_doctor(hosts, "--ssh-hosts", "n1", "--ssh-accept-new", HOME=home)
    assert code == 0, output
    assert (tmp_path / ".ssh" / "known_hosts").read_text() == known.splitlines(keepends=True)[0]


def test_a_changed_host_key_is_refused_even_if_new_ones_are_accepted(hosts, tmp_path):
    lines = (hosts.home / ".ssh" / "known_hosts").read_text().splitlines()
    swapped = f"{lines[0].split()[0]} {' '.join(lines[1].split()[1:])}\n"
    output, code = run_doctor(hosts, "--ssh-hosts", "n1", "--ssh-accept-new", HOME=make_home(hosts, tmp_path, swapped))
    assert code == 2 and "but known_hosts has" in output and "ssh-keygen -f" in output, output


def test_failed_login_gives_clear_error(hosts, tmp_path):
    home = make_home(hosts, tmp_path, (hosts.home / ".ssh" / "known_hosts").read_text(), key=False)
    output, code = run_doctor(hosts, "--ssh-hosts", "n2", HOME=home)
    assert code == 2 and "op cannot log in to" in output and "--ssh-password env:NAME" in output, output
    key = Ed25519PrivateKey.generate()
    (tmp_path / "other").write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()))
    output, code = run_doctor(hosts, "--ssh-hosts", "n2", "--ssh-key", tmp_path / "other", HOME=home)
    assert code == 2 and f"any of these keys: {tmp_path / 'other'} check" in output, output
    output, code = run_doctor(hosts, "--ssh-hosts", "n2", "--ssh-key", tmp_path / "none", HOME=home)
    assert code == 2 and "none is not a file" in output, output


def test_sudo_password_prompt_gives_clear_error_and_password_login_works(hosts, tmp_path):
    output, code = run_doctor(hosts, "--ssh-hosts", "plain@n2")
    assert code == 2 and "plain is not root" in output and "sudo requires a password" in output and "NOPASSWD" in output, output
    home = make_home(hosts, tmp_path, (hosts.home / ".ssh" / "known_hosts").read_text(), key=False)
    output, code = run_doctor(hosts, "--ssh-hosts", "plain@n2", "--ssh-password", "env:SB_PW", HOME=home, SB_PW="not the one")
    assert "sudo requires a password" in output, output  # let in: it got as far as sudo
    assert "not the one" not in output


def test_doctor_shows_each_hosts_faults_and_leaves_nothing(hosts):
    output, code = run_doctor(hosts, "--ssh-hosts", ALL)
    assert code == 0 and "3 can be used" in output and "all hosts: links nft set at the receiver" in output, output
    assert "all hosts: shape:loss userspace netem" in output and "all hosts: reset RST to both ends" in output, output
    assert "op, root through sudo" in output and "it shares its host's clock" in output
    assert hosts.left() == []


@pytest.mark.parametrize(
    ("kinds", "interval", "length"),
    [pytest.param("partition,kill,pause,clock", 1, 4, marks=pytest.mark.smoke), ("delay,loss,rate,reset", 2, 8)],
)
def test_a_run_is_valid_with_every_fault_in_place_and_exercised_and_leaves_nothing(hosts, tmp_path, kinds, interval, length):
    faults = ["--nemesis", kinds, "--interval", str(interval), "--time-limit", str(length), "--healthy", "0.5", "--seed", "5"]
    done = splitbrain("run", "quorum_store", "--ssh-hosts", ALL, *faults, "--store", tmp_path / "store", env=hosts.env)
    assert done.returncode == 0, done.stdout + done.stderr
    folder = find_only_run(tmp_path / "store")
    results = json.loads((folder / "results.json").read_text())
    assert results["valid"] is True
    ops = [json.loads(line) for line in (folder / "history.jsonl").read_text().splitlines()[1:]]
    injected = [op for op in ops if str(op["process"]).startswith("nemesis") and op["type"] == "ok" and op["f"] != "heal"]
    assert {op["f"] for op in injected} == set(kinds.split(","))
    assert all(op["value"]["evidence"]["in_place"] for op in injected)
    assert all((folder / "logs" / node / "service.log").read_text() for node in ALL.split(","))
    assert "n1" in (folder / "plan.toml").read_text()  # `heal` finds the hosts there
    assert hosts.left() == []


def start_faulty_run(hosts, store, seed="3"):
    """Start a run, and return it once a fault is in effect and more are to come."""
    faults = [
        "--nemesis",
        "partition,pause,clock",
        "--interval",
        "1",
        "--time-limit",
        "60",
        "--healthy",
        "0.5",
        "--rate",
        "20",
        "--seed",
        seed,
    ]
    process = start_command("run", "quorum_store", "--ssh-hosts", ALL, *faults, "--store", store, env=hosts.env)
    folder = wait_for_phase(store, "fault")
    assert wait_until_false(lambda: b'"result":"injected"' not in (folder / "history.jsonl").read_bytes(), 15)
    return process, folder


def test_lost_connection_is_reported_and_leaves_nothing(hosts, tmp_path):
    process, folder = start_faulty_run(hosts, tmp_path / "store")  # few ops: final reads of a node that is gone are tried for each key
    hosts.run("n2", "for p in /proc/[0-9]*; do if tr '\\0' ' ' <$p/cmdline | grep -q '^sshd: op'; then kill -9 ${p#/proc/}; fi; done")
    assert wait_until_false(lambda: b'"host-lost"' not in (folder / "events.jsonl").read_bytes(), 15)
    out, err = process.communicate(timeout=60)
    assert "Traceback" not in err and process.returncode == 2, err
    lost = [event for event in read_events(folder / "events.jsonl").for_users() if event["event"] == "host-lost"]
    assert [event["node"] for event in lost] == ["n2"] and "connection to n2 was lost" in lost[0]["says"]
    assert "the connection to n2 was lost" in out + err
    assert wait_until_false(hosts.left, 10), hosts.left()


CUT_CABLE = "add table inet cable; " + "".join(
    f"add chain inet cable {hook}s {{ type filter hook {hook} priority -400; policy drop; }}; " for hook in ("input", "output")
)


@pytest.mark.parametrize("name", ["n2", "n3"], ids=["reached directly", "behind a jump host"])
def test_host_whose_network_fails_cleans_up_and_the_run_ends(hosts, tmp_path, name):
    process = start_command(
        "run", "quorum_store", "--ssh-hosts", ALL, "--time-limit", "900", "--rate", "10", "--store", tmp_path, env=hosts.env
    )
    try:
        folder = wait_for_phase(tmp_path, "healthy")
        hosts.run(name, f"nft '{CUT_CABLE}'")
        out, err = process.communicate(timeout=240)
        assert process.returncode == 2 and f"the connection to {name} was lost" in out and "Traceback" not in err, out + err
        assert "final" not in [event.get("phase") for event in read_events(folder / "events.jsonl").for_users()]
        assert wait_until_false(hosts.left, 240), hosts.left()
    finally:
        process.kill()
        hosts.run(name, "nft delete table inet cable")


def test_killed_harness_leaves_nothing_unless_agent_died_and_then_heal_cleans_up(hosts, tmp_path):
    process, _ = start_faulty_run(hosts, tmp_path / "store")
    for _ in range(4):  # n3 is reached through n1, so new connections fail while the run partitions them
        done = splitbrain("heal", "--ssh-hosts", ALL, env=hosts.env)
        assert "ssh, n1: run" not in done.stdout, done.stdout  # a living run is left alone
        if done.returncode == 0:
            break
        cut_off = (
            "the jump host n1 cannot reach" in done.stdout or "cannot connect over ssh to" in done.stdout
        )  # before, or in the handshake
        assert cut_off and "\n0 leftovers removed" in done.stdout, done.stdout
    assert done.returncode == 0 and "nothing is left" in done.stdout, done.stdout
    assert len(hosts.left()) > 6
    process.send_signal(signal.SIGTSTP)  # so that it replaces no agent
    hosts.python("n1", KILL_ALL)
    process.kill()
    process.wait()
    assert wait_until_false(lambda: [line for line in hosts.left() if not line.startswith("n1: ")], 10), hosts.left()
    assert any("/var/tmp/splitbrain-" in line for line in hosts.left())
    done = splitbrain("heal", "--ssh-hosts", ALL, env=hosts.env)
    assert done.returncode == 0 and "ssh, n1: run " in done.stdout and "the directory /var/tmp/splitbrain-" in done.stdout, done.stdout
    assert hosts.left() == []
    done = splitbrain("heal", "--ssh-hosts", ALL, env=hosts.env)
    assert "nothing is left" in done.stdout.splitlines()[-1], done.stdout


class ShellInjectionTarget(Echo):
    """Echo, with names that a shell would take for commands."""

    def service(self, node, site):
        made = super().service(node, site)
        files = {**made.files, "x $(touch pwned) `id`;'\".json": "x"}
        return Service([*made.argv, "$(touch pwned)"], {**made.env, "GREETING": "$(hello) `'\""}, files)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(hosts, tmp_path_factory):
    was = {name: os.environ.get(name) for name in hosts.env}
    os.environ.update(hosts.env)
    tmp, events = tmp_path_factory.mktemp("ssh"), []
    nodes = [Node(name, i) for i, name in enumerate(ALL.split(","))]
    spec = ClusterSpec(
        ShellInjectionTarget({}),
        {},
        nodes,
        f"t{os.getpid()}",
        tmp / "logs",
        tmp / "work",
        lambda event: events.append(to_pair(event)),
        print,
        ssh=Ssh((ALL,)),
    )
    made = SshCluster(spec)
    made.events, made.logs = events, tmp / "logs"
    try:
        await made.up()
        await made.start(["n1", "n2", "n3"])
        for node in made.nodes:
            await wait_for_state(made, node)
        yield made
    finally:
        await made.down()
        for name, value in was.items():
            if value is not None:
                os.environ[name] = value
            else:
                os.environ.pop(name, None)
        assert hosts.left() == []


async def wait_for_state(cluster, node, seconds=10):
    """Return a node's state as soon as it responds."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            if output := await query_node(cluster, node):
                return output
        except (OSError, TimeoutError):
            pass
        assert time.monotonic() < deadline, f"{node.name} does not answer"
        await asyncio.sleep(0.05)


KNOCK = """
import socket
for port in (22, 7000):
    knock = socket.socket()
    knock.settimeout(1)
    print(port, "closed" if knock.connect_ex(({!r}, port)) else "open")
"""


@in_loop
@pytest.mark.promise(name="ports-closed")
async def test_only_peers_and_the_controller_reach_a_service_even_if_its_firewall_is_killed(cluster, hosts):
    knock = KNOCK.format(hosts.addresses["n2"])
    image = hosts.containers["n1"].image
    stranger = hosts.client.containers.run(image, ["sleep", "120"], network=hosts.name, detach=True)
    try:
        assert stranger.exec_run(["python3", "-c", knock]).output.split() == b"22 open 7000 closed".split()
        assert hosts.python("n1", knock).split() == ["22", "open", "7000", "open"] and await query_node(cluster, cluster.nodes[1])
        assert "udp dport 7001 drop" in hosts.run("n2", "nft list ruleset")  # not declared
        hosts.python("n2", KILL_ALL.replace('b"keeper.py" in words or b"agent.zip" in words', 'b"fire" + b"wall" in words'))
        hosts.run("n2", f"nft delete table inet splitbrain_{cluster.run_id}_ports")
        assert wait_until_false(lambda: "tcp dport 7000 drop" not in hosts.run("n2", "nft list ruleset"), 15)
        assert (await cluster.status("n2")).running
    finally:
        stranger.remove(force=True)


@in_loop
async def test_nodes_run_as_login_user_without_shell_injection(cluster, hosts):
    ways = cluster.describe().endpoints
    assert ways["n1"] == f"host address {hosts.addresses['n1']}:7000" and ways["n3"].startswith("through ssh 127.0.0.1:")
    assert {(await wait_for_state(cluster, node))["env"] for node in cluster.nodes} == {"$(hello) `'\""}
    evil = "a $(touch /tmp/pwned) `touch /tmp/pwned` ;' \" \\"
    assert (await cluster.exec("n2", ["printf", "%s", evil])).stdout == evil
    assert (await cluster.exec("n2", ["id", "-un"])).stdout == "op\n"
    slow = ["sh", "-c", "sleep 9971 & echo $NAME; wait"]
    assert await cluster.exec("n2", slow, 0.3, {"NAME": "a b"}) == (124, "a b\n", "timed out after 0.3 s")
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(cluster.exec("n2", slow), 0.3)
    assert hosts.run("n2", "cat /proc/[0-9]*/cmdline | tr '\\0' ' ' | grep -c 'sleep 997[1]'").strip() == "0"
    await cluster.put("n2", f"{cluster.data(cluster.nodes[1])}/{evil.replace('/', '_')}", b"\0\xff")
    assert await cluster.get("n2", f"{cluster.data(cluster.nodes[1])}/{evil.replace('/', '_')}") == b"\0\xff"
    with pytest.raises(FileNotFoundError):
        await cluster.get("n2", "/no/such")
    assert hosts.run("n2", "find / -xdev -name 'pwned*' 2>/dev/null") == ""
    (pid,) = list((await cluster.status("n2")).pids)[:1]
    assert hosts.run("n2", f"stat -c %U /proc/{pid}").strip() == "op"


@pytest.mark.smoke
@in_loop
async def test_clock_skew_kill_and_unexpected_exit(cluster):
    token = await cluster.plane.skew("1", {"n2": ClockChange(offset_ns=5 * SECOND)})
    assert token["in_place"], token
    assert abs((await wait_for_state(cluster, cluster.nodes[1]))["skew_ns"] - 5 * SECOND) < SECOND // 100
    assert abs((await wait_for_state(cluster, cluster.nodes[0]))["skew_ns"]) < SECOND // 100
    assert (await cluster.plane.kill("2", ["n1"]))["in_place"] and not (await cluster.status("n1")).running
    healed = await cluster.plane.heal()
    assert healed["healed"] and all(each["exercised"] for each in healed["tokens"].values()), healed
    assert (await wait_for_state(cluster, cluster.nodes[0]))["starts"] == 2
    assert not [fields for kind, fields in cluster.events if kind == "unexpected-exit"]
    await query_node(cluster, cluster.nodes[0], "die")
    deadline = time.monotonic() + 5
    while not (found := [fields for kind, fields in cluster.events if kind == "unexpected-exit"]):
        assert time.monotonic() < deadline
        await asyncio.sleep(0.02)
    assert found == [{"node": "n1", "code": 3, "says": "n1 exited unexpectedly with code 3; last output: dying as asked"}]
    await cluster.start(["n1"])
    lines = (cluster.logs / "n1" / "service.log").read_text().splitlines()
    assert [line[13:] for line in lines][:3] == ["start 1 of n1", "start 2 of n1", "dying as asked"] and lines[0][2] == ":"


@in_loop
async def test_remaining_faults_affect_nodes_and_are_undone(cluster):
    faults = [*LASTING_FAULTS, *RESTART_FAULTS]
    assert [row["fault"] async for row in Tour(cluster).rows(faults)] == faults


@in_loop
async def test_a_partition_holds_between_all_hosts_and_their_jump_host_and_we_stay_connected(cluster):
    pairs = [(a, b) for a in ALL.split(",") for b in ALL.split(",") if a != b]
    evidence = await cluster.plane.cut("5", pairs)
    assert evidence["in_place"] and {pair["proof"] for pair in evidence["pairs"]} == {"probe"}, evidence
    before = [(await wait_for_state(cluster, node))["heard"] for node in cluster.nodes]
    await asyncio.sleep(0.3)
    after = [(await wait_for_state(cluster, node))["heard"] for node in cluster.nodes]  # n3 through ssh: its connection comes from n1
    assert before == after
    figures = await cluster.plane.undo("5")
    assert figures["exercised"] and figures["in_place"] and not figures["idle"], figures
    await asyncio.sleep(0.2)
    healed = [(await wait_for_state(cluster, node))["heard"] for node in cluster.nodes]
    assert all(was.get(peer, 0) < now[peer] for was, now in zip(after, healed, strict=True) for peer in now)


@needs_root
@in_loop
async def test_link_degradation_spares_harness_connection_through_jump_host(cluster, hosts):
    there, address = hosts.enter("n1"), hosts.addresses["n3"]
    with EchoServer(hosts.enter("n3"), address):

        async def udp(number):
            return await asyncio.to_thread(measure, there, address, "udp", number)

        both = [("n1", "n3"), ("n3", "n1")]
        late = await cluster.plane.shape("6", both, delay_ms=60)
        assert late["in_place"] and {pair["proof"] for pair in late["pairs"]} == {"probe"}, late
        seen = await udp(50)
        assert seen["least_ms"] >= 120 and seen["rtt_ms"] < 150 and seen["came"] == 50, seen
        dead = await cluster.plane.shape("7", both, loss=1.0)
        assert dead["in_place"] and (await udp(20))["came"] == 0, dead
        # n3 is reached through n1: over the very link on which nothing else arrives
        assert (await cluster.exec("n3", ["hostname"])).stdout == "n3\n" and await query_node(cluster, cluster.nodes[2])
        for token in ("7", "6"):
            figures = await cluster.plane.undo(token)
            assert figures["in_place"] and figures["exercised"], figures
        seen = await udp(50)
        assert seen["came"] == 50 and seen["least_ms"] < 5, seen


@needs_root
@in_loop
async def test_a_reset_ends_connections_between_hosts_at_both_ends_but_not_ours(cluster, hosts):
    talk = "import socket\ns = socket.create_connection(({!r}, {}))\nprint('on', flush=True)\n"
    talk += "try: print(s.recv(1))\nexcept OSError as error: print(type(error).__name__)"
    address = hosts.addresses["n3"]
    with EchoServer(hosts.enter("n3"), address):
        command = [*hosts.enter("n1"), "python3", "-c", talk.format(address, 9100)]
        talker = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
        assert await talker.stdout.readline() == b"on\n"
        found = await cluster.plane.reset("8", [("n1", "n3")])  # n3 is reached through n1: by several connections between the two
        assert found["in_place"] and found["exercised"] and found["connections"] == 1, found
        assert await asyncio.wait_for(talker.stdout.readline(), 3) == b"ConnectionResetError\n"
        await talker.wait()
    assert (await cluster.exec("n3", ["hostname"])).stdout == "n3\n"
