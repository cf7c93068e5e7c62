"""Tests parsing ssh hosts, and the supervisor process, without any sshd."""

import contextlib
import json
import os
import secrets
import shlex
import shutil
import subprocess
import sys
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.harness.cli.app import main
from splitbrain.harness.clusters.ssh import leftovers
from splitbrain.harness.clusters.ssh import supervisor as ssh_keeper
from splitbrain.harness.clusters.ssh.files import read_module_source, run_directory
from splitbrain.harness.clusters.ssh.hosts import Host, parse_host, parse_hosts
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.cluster import Diagnosis, Ssh
from tests.harness.runs import wait_until_false

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


@pytest.mark.parametrize(
    ("text", "host"),
    [
        ("h1", Host("h1")),
        ("op@h1.example:2222", Host("h1.example", "op", 2222)),
        ("h1=10.0.0.1", Host("h1", address="10.0.0.1")),
        ("a.b@10.1.2.3:22=fd00::0001", Host("10.1.2.3", "a.b", 22, "fd00::1")),
        ("fd00::3", Host("fd00::3")),
        ("root@[fd00::3]:23=fd00::3", Host("fd00::3", "root", 23, "fd00::3")),
        ("root@fe80::3%br-lan.7", Host("fe80::3%br-lan.7", "root")),
        ("ssh://op@h1:2222/", Host("h1", "op", 2222)),
        ("ann@corp.example@h1", Host("h1", "ann@corp.example")),
        ("stage/db1", Host("stage/db1")),
    ],
)
def test_host_syntax_is_parsed(text, host):
    assert parse_host(text) == host


@pytest.mark.parametrize(
    "text",
    [
        "",
        "-oProxyCommand=x",
        "h1;id",
        "h1 h2",
        "$(id)",
        "`id`",
        "h1:0",
        "h1:70000",
        "h1=there",
        "@",
        "user@",
        "h1\n",
        "a@b@c:1:2",
        "-oProxyCommand=x@h1",
        "../x",
        "h'1",
    ],
)
def test_invalid_host_is_refused_by_name(text):
    with pytest.raises(UsageError) as error:
        parse_host(text)
    assert repr(text) in error.value.seen and error.value.way_out


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le"])
def test_a_hosts_file_from_windows_is_read(tmp_path, encoding):
    (tmp_path / "hosts").write_bytes("host1 # café\r\nhost2\r\n".encode(encoding))
    assert parse_hosts([f"@{tmp_path}/hosts"]) == [Host("host1"), Host("host2")]


def test_a_hosts_file_in_an_old_encoding_is_refused_with_its_line(tmp_path):
    (tmp_path / "hosts").write_bytes("h1\nh2 # café\n".encode("cp1252"))
    with pytest.raises(UsageError, match="line 2: byte 0xe9"):
        parse_hosts([f"@{tmp_path}/hosts"])


def test_hosts_come_from_options_and_files(tmp_path):
    file = tmp_path / "hosts"
    file.write_text("# three\nop@h2:2222  # the second\n\nh3=10.0.0.3\n")
    assert parse_hosts(["h1, h4", f"@{file}"]) == [Host("h1"), Host("h4"), Host("h2", "op", 2222), Host("h3", address="10.0.0.3")]
    with pytest.raises(UsageError, match="listed twice"):
        parse_hosts(["h1,op@h1"])
    with pytest.raises(UsageError, match=r"no-such.*cannot be read"):
        parse_hosts(["@/no-such"])
    with pytest.raises(UsageError, match="no ssh host"):
        parse_hosts([" , "])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (["--cluster", "ssh"], "--cluster ssh needs hosts"),
        (["--ssh-hosts", "h1;reboot"], "'h1;reboot' is not a host"),
        (["--ssh-hosts", "h1,h2", "--nodes", "3"], "3 nodes on 2 hosts: each node needs its own host"),
        (["--ssh-hosts", "h1", "--cluster", "docker"], "cannot be combined with --ssh-hosts"),
        (["--ssh-hosts", "h1", "--keep"], "cannot be kept"),
        (["--ssh-hosts", "h1", "--ssh-password", "hunter2"], "not the password"),
        (["--ssh-hosts", "h1", "--ssh-password", "env:NO_SUCH"], "NO_SUCH, which is not set"),
    ],
)
def test_command_line_errors_say_what_is_missing(arguments, says, tmp_path, capsys):
    code = main(["run", "quorum_store", *arguments, "--store", str(tmp_path / "store")])
    shown = capsys.readouterr().err
    assert (code, says in shown) == (254, True), shown
    assert not (tmp_path / "store").exists() and "hunter2" not in shown


def test_host_addresses_are_read_without_external_tools():
    found = ssh_keeper.host_addresses()
    assert all(not address.startswith("127.") for address in found) and found == sorted(set(found))


class LocalSupervisor:
    """A supervisor process running on this machine."""

    def __init__(self, *arguments):
        self.directory = Path(run_directory(f"test{secrets.token_hex(4)}"))
        self.directory.mkdir()
        (script := self.directory / "keeper.py").write_bytes(read_module_source("supervisor"))
        argv = [sys.executable, "-I", "-S", "-u", str(script), str(self.directory), "root", *arguments]
        self.process = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
        self.said, self.number = [], 0

    def ask(self, do, **fields):
        self.number += 1
        self.process.stdin.write(json.dumps({"id": self.number, "do": do, **fields}) + "\n")
        return self.wait_for(lambda line: line.get("id") == self.number)

    def wait_for(self, wanted):
        for line in self.said:
            if wanted(line):
                return line
        while line := self.process.stdout.readline():
            self.said.append(json.loads(line))
            if wanted(self.said[-1]):
                return self.said[-1]
        raise AssertionError(self.said)

    def start(self, script, **files):
        place = {"data": f"{self.directory}/data", "conf": f"{self.directory}/conf"}
        return self.ask("start", argv=["sh", "-c", script], env={"MARK": "m"}, files=files, user="", **place)

    def running(self):
        return self.ask("status")["ok"]


needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="a keeper is root: it runs services as other users")


@pytest.fixture
def keeper():
    made = LocalSupervisor()
    yield made
    made.process.stdin.close()
    made.process.wait(10)
    shutil.rmtree(made.directory, ignore_errors=True)


@needs_root
def test_output_and_exits_are_reported_and_kill_takes_all_descendants(keeper):
    assert keeper.start("echo hello; (setsid sh -c 'sleep 300' &) ; exec sleep 301")["ok"] == {"started": True}
    assert keeper.wait_for(lambda line: "log" in line)["log"] == ["hello"]
    wait_until_false(
        lambda: len(keeper.running()["pids"]) != 3 or len(keeper.running()["pids"]) != 3, 5
    )  # two short-lived shells run at first
    pids = keeper.running()["pids"]
    assert len(pids) == 3 and keeper.start("true")["ok"] == {"started": False}  # it runs: left alone
    assert "ok" in keeper.ask("kill")
    assert not any(os.path.exists(f"/proc/{pid}") for pid in pids)
    assert keeper.wait_for(lambda line: "exit" in line) == {"exit": -9, "asked": True}
    assert keeper.running() == {"running": False, "pids": [], "code": -9}


@needs_root
def test_unexpected_exit_is_reported_after_the_last_output(keeper):
    keeper.start("echo last words; exit 3")
    assert keeper.wait_for(lambda line: "exit" in line) == {"exit": 3, "asked": False}
    assert {"log": ["last words"]} in keeper.said[: keeper.said.index({"exit": 3, "asked": False})]


@needs_root
def test_stop_is_graceful_and_falls_back_to_kill(keeper):
    keeper.start("trap 'echo bye; exit 0' TERM; echo up; while :; do sleep 0.05; done")
    keeper.wait_for(lambda line: line.get("log") == ["up"])
    assert keeper.ask("stop", limit_s=5)["ok"] == {"late": False}
    keeper.start("trap '' TERM; echo deaf; while :; do sleep 0.05; done")
    keeper.wait_for(lambda line: line.get("log") == ["deaf"])
    assert keeper.ask("stop", limit_s=0.2)["ok"] == {"late": True} and not keeper.running()["running"]


@needs_root
def test_file_names_with_shell_syntax_are_not_executed(keeper):
    evil = "a $(touch pwned) `id` ;' \" \\ x"
    keeper.start("exec sleep 300", **{evil: "content"})
    assert (keeper.directory / "conf" / evil).read_text() == "content"
    done = keeper.ask("exec", argv=["printf", "%s", evil], cwd="/", timeout_s=5)["ok"]
    assert (done["code"], done["out"]) == (0, evil)
    assert keeper.ask("exec", argv=["sleep", "9"], cwd="/", timeout_s=0.2)["ok"]["code"] == 124
    assert keeper.ask("exec", argv=["no-such-program"], cwd="/", timeout_s=5)["ok"]["code"] == 127
    assert keeper.ask("get", path=f"{keeper.directory}/none")["missing"]
    assert not list(keeper.directory.rglob("pwned")) and shlex.quote(evil) != evil


@needs_root
def test_closing_stdin_removes_processes_and_directory():
    keeper = LocalSupervisor()
    keeper.start("(setsid sh -c 'sleep 302' &); exec sleep 303")
    wait_until_false(lambda: len(keeper.running()["pids"]) < 2, 5)
    pids = keeper.running()["pids"]
    keeper.process.stdin.close()
    assert keeper.process.wait(10) == 0
    assert not keeper.directory.exists() and not any(os.path.exists(f"/proc/{pid}") for pid in pids)


@needs_root
@pytest.mark.slow
def test_supervisor_outlives_its_limit_with_heartbeats_and_cleans_up_without():
    keeper = LocalSupervisor("3")
    keeper.start("exec sleep 305")
    (pid,) = keeper.running()["pids"]
    for _ in range(4):  # its own heartbeats are a second apart
        keeper.said.clear()
        keeper.wait_for(lambda line: line == {"do": "beat"})
        keeper.process.stdin.write('{"do": "beat"}\n')
    assert keeper.running()["pids"] == [pid]
    assert keeper.process.wait(60) == 0 and not keeper.directory.exists() and not os.path.exists(f"/proc/{pid}")
    assert '"asked": false' not in keeper.process.communicate()[0]


def test_heal_names_the_live_runs_that_it_skips(monkeypatch):
    done = SimpleNamespace(stdout=json.dumps({"removed": [], "left": [], "living": ["bc29ad"]}))
    session, lines = SimpleNamespace(directory="", run=lambda *_, limit_s: done), []
    monkeypatch.setattr(leftovers, "_open_session", lambda *_: contextlib.nullcontext(session))
    assert leftovers.heal_hosts(Ssh(("h",)), False, lines.append) == (0, 0)
    assert lines == ["ssh, h: kept run bc29ad, which is still running there; --all ends it too"]


def test_doctor_prints_once_what_hosts_have_in_common(monkeypatch):
    def diagnose(host, ssh):
        return [Diagnosis(host.name, True, ""), Diagnosis(f"{host}: links", True, "nft"), Diagnosis(f"{host}: disk", host.name == "a", "")]

    monkeypatch.setattr(leftovers, "_diagnose", diagnose)
    assert [line[0] for line in leftovers.diagnose_hosts(Ssh(("a", "b")))] == ["hosts", "a", "b", "all hosts: links", "a: disk", "b: disk"]


@needs_root
def test_service_dies_with_a_killed_supervisor():
    keeper = LocalSupervisor()
    keeper.start("exec sleep 304")
    (pid,) = keeper.running()["pids"]
    keeper.process.kill()
    keeper.process.wait()
    assert wait_until_false(lambda: os.path.exists(f"/proc/{pid}") and b" Z " not in Path(f"/proc/{pid}/stat").read_bytes(), 5)
    time.sleep(0)
    shutil.rmtree(keeper.directory)
