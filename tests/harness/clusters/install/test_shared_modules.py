"""The modules that also run on nodes, such as `json_lines` and `procfs`, and the ways in which they get there."""

import ast
import errno
import io
import json
import os
import shutil
import socket
import subprocess
import sys
import zipfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from splitbrain.harness.clusters.install.scripts import pack_script
from splitbrain.harness.clusters.kubernetes.faults.agent_pod import pack_programs
from splitbrain.harness.core.util import json_lines, procfs
from splitbrain.harness.core.util.json_lines import LineReader, run_command
from splitbrain.nemeses.agent.processes.trial_child import call_in_child

CLUSTERS = Path(__file__).parents[4] / "harness" / "clusters"
BARE_PYTHON = [sys.executable, "-I", "-S"]  # cannot import Splitbrain
DIVIDER = """
import asyncio, runpy, sys
class Divider:
    async def do_divide(self, by):
        return 6 / by
asyncio.run(runpy.run_path(sys.argv[1])["serve_commands"](Divider()))
"""


def test_reader_joins_parts_of_lines_and_skips_heartbeats():
    parts = iter([b'{"id": 1}\n{"do": "be', b'at"}\n{"id"', b": 2}\n[]\n", b""])
    reader = LineReader(lambda size: next(parts))
    assert [(list(reader.read()), reader.closed) for _ in range(4)] == [
        ([{"id": 1}], False),
        ([], False),
        ([{"id": 2}, []], False),
        ([], True),
    ]
    with pytest.raises(OSError, match="it ended"):
        reader.read_reply()


def test_time_spent_on_a_command_is_not_silence(monkeypatch):
    now = [0.0]
    monkeypatch.setattr(json_lines.time, "monotonic", lambda: now[0])
    reader = LineReader(lambda size: b'{"id": 1}\n')
    for _ in reader.read():
        now[0] += 100
    assert not reader.is_silent(6)
    now[0] += 7
    assert reader.is_silent(6)


def test_every_command_gets_a_reply():
    def reply(execute):
        return json.loads(run_command({"id": 3}, execute))

    assert reply(lambda command: [command["id"]]) == {"id": 3, "ok": [3]}
    assert reply(lambda command: 1 // 0) == {"id": 3, "error": "integer division or modulo by zero"}
    assert "not JSON serializable" in reply(lambda command: {1})["error"]
    assert reply(lambda command: os.stat(""))["missing"] is True


def test_a_line_longer_than_a_non_blocking_pipe_is_written_whole(monkeypatch):
    line, (source, sink) = json_lines.encode_line("x" * 1_000_000), os.pipe()
    os.set_blocking(sink, False)
    monkeypatch.setattr(json_lines, "STDOUT", sink)
    with open(source, "rb") as pipe, ThreadPoolExecutor() as pool:
        received = pool.submit(pipe.read)
        try:
            json_lines.write_line(line)
        finally:
            os.close(sink)
        assert len(received.result()) == len(line)


def test_concurrent_server_replies_with_the_error_of_a_command():
    with subprocess.Popen([*BARE_PYTHON, "-c", DIVIDER, json_lines.__file__], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        server.stdin.write(b'{"id": 1, "do": "divide", "by": 0}\n{"do": "beat"}\n{"id": 2, "do": "divide", "by": 3}\n')
        server.stdin.flush()
        replies = [json.loads(server.stdout.readline()) for _ in range(2)]
    assert replies == [{"id": 1, "error": "division by zero"}, {"id": 2, "ok": 2}]


def test_a_zombie_is_not_alive():
    with subprocess.Popen(["true"]) as child:
        os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
        assert not procfs.read_stat(child.pid).is_alive


def test_processes_and_sockets_are_read_whatever_a_program_is_called(tmp_path):
    (program := tmp_path / "a) R (b").symlink_to(shutil.which("sh"))
    argv = [str(program), "-c", "echo; read line"]
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()):
        pipe = subprocess.PIPE
        with subprocess.Popen(argv, stdin=pipe, stdout=pipe, env={"A": "b=c"}, pass_fds=[server.fileno()]) as child:
            child.stdout.readline()
            stat = procfs.read_stat(child.pid)
            assert (stat.name, stat.parent, stat.is_alive) == (b"a) R (b", os.getpid(), True)
            assert procfs.read_command(child.pid) == argv and procfs.read_environment(child.pid)["A"] == "b=c"
            assert {os.getpid(), child.pid} <= procfs.descendants([os.getppid()]) and not procfs.descendants([child.pid])
            [listener] = [each for each in procfs.read_sockets(["tcp"], child.pid) if each.own == server.getsockname() and not each.peer[1]]
            assert (listener.state, listener.unread) == (procfs.LISTENING, 1)
            assert f"socket:[{listener.inode}]" in procfs.list_open_files(child.pid)
    assert procfs.read_stat(child.pid) is None and not list(procfs.read_sockets(["tcp"], child.pid))


@pytest.mark.costly
@pytest.mark.parametrize("script", ["ssh/supervisor.py", "ssh/sweep.py", "docker/network/forward.py"])
def test_packed_script_runs_without_splitbrain(script):
    ast.parse((CLUSTERS / script).read_text(), feature_version=(3, 9))
    done = subprocess.run([*BARE_PYTHON, "-"], input=pack_script(CLUSTERS / script), capture_output=True)
    if script == "docker/network/forward.py":  # it has no arguments, and serves until its input ends
        assert (done.returncode, done.stderr) == (0, b"")
    else:
        assert done.stderr.endswith(b"IndexError: list index out of range\n")  # it got as far as reading its arguments


def test_programs_of_an_agent_pod_hold_the_shared_modules(tmp_path):
    zipfile.ZipFile(io.BytesIO(pack_programs({}))).extractall(tmp_path)
    assert (tmp_path / "agent/processes/procfs.py").read_bytes() == Path(procfs.__file__).read_bytes()
    commands = b'{"do": "beat"}\n{"id": 1, "do": "pids", "containers": 5}\n'
    done = subprocess.run([*BARE_PYTHON, str(tmp_path / "node"), "keeper"], input=commands, capture_output=True, check=True)
    assert json.loads(done.stdout) == {"id": 1, "error": "'int' object is not iterable"}


def test_call_in_a_child_returns_its_result_or_raises_its_error():
    assert call_in_child(os.getppid) == os.getpid()
    with pytest.raises(FileNotFoundError):
        call_in_child(lambda: os.stat(""))
    with pytest.raises(OSError, match="did not finish") as caught:
        call_in_child(lambda: 1 // 0)
    assert caught.value.errno == errno.EIO
