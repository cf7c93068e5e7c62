"""A closed terminal acts like one Ctrl-C: the run heals and stores its results, although nothing can be printed any more."""

import os
import signal
import subprocess
import sys

import pytest

from splitbrain.harness.core.util.hangup import defer_hangup, interrupt_on_hangup
from testkit.url_servers import wait_until
from tests.harness.closed_terminal import open_terminal
from tests.harness.runs import build_command, read_phases

RUN = ["quorum_store", "--nemesis", "partition", "--healthy", "0", "--time-limit", "90", "--rate", "20"]
# The real entry point and supervisor, around a run that counts its interruptions. The test decides when it ends.
COUNTING = """
import os, signal, sys, time
from splitbrain.__main__ import entry
from splitbrain.harness.cli import main
from splitbrain.harness.run.supervise import supervise

def run():
    received = []
    signal.signal(signal.SIGINT, lambda *_: received.append(open("interrupted", "w").close()))
    open("started", "w").close()
    while not os.path.exists("finish"):
        time.sleep(0.01)
    print("restoring", flush=True)
    print("restoring", file=sys.stderr, flush=True)
    return 10 + len(received)

signal.signal(signal.SIGUSR1, lambda *_: open("finish", "w").close())
main.main = lambda _: supervise(lambda inner: inner(), run).exit_code
entry()
"""


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    previous = signal.signal(signal.SIGHUP, signal.SIG_DFL)  # pytest itself may run under nohup
    yield
    signal.signal(signal.SIGHUP, previous)


@pytest.mark.costly
@pytest.mark.parametrize("first", ["hangup", "ctrl-c", "nohup"])
def test_hangups_interrupt_at_most_once(first):
    prelude = "import signal; signal.signal(signal.SIGHUP, signal.SIG_IGN)" if first == "nohup" else ""
    with open_terminal([sys.executable, "-P", "-c", prelude + COUNTING, "run"]) as terminal:
        terminal.wait_until(lambda: os.path.exists("started"))
        if first == "ctrl-c":
            terminal.type("\x03")
            terminal.wait_until(lambda: os.path.exists("interrupted"))
        terminal.close()
        wait_until(lambda: first == "nohup" or os.path.exists("interrupted"))
        terminal.process.send_signal(signal.SIGHUP)
        terminal.process.send_signal(signal.SIGUSR1)
        assert terminal.process.wait(30) == (10 if first == "nohup" else 11)


@pytest.mark.costly
@pytest.mark.parametrize("command", ["heal", "search"])
def test_a_closed_pipe_does_not_end_the_work(command, tmp_path):
    (tmp_path / "finish").touch()
    reading, writing = os.pipe()
    os.close(reading)
    with open(writing, "wb") as pipe:
        assert subprocess.run([sys.executable, "-P", "-c", COUNTING, command], stdout=pipe, stderr=pipe).returncode == 10


def test_a_hangup_waits_for_the_results_but_not_for_a_further_run():
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with interrupt_on_hangup(), defer_hangup():
            signal.raise_signal(signal.SIGHUP)
            with pytest.raises(KeyboardInterrupt), defer_hangup(False):
                pytest.fail("the run began")
    finally:
        signal.signal(signal.SIGINT, previous)


FROM_PYTHON = "import splitbrain; splitbrain.run('quorum_store', nemesis='partition', healthy=0, time_limit=90, rate=20)"


@pytest.mark.cluster
@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "code"),
    [
        pytest.param(build_command("run", *RUN), 130, id="run"),
        pytest.param([sys.executable, "-P", "-c", FROM_PYTHON], -signal.SIGINT, id="python"),
    ],
)
def test_a_run_heals_and_stores_its_results(command, code, tmp_path):
    folder = tmp_path / "store" / "latest"
    with open_terminal(command) as terminal:
        terminal.wait_until(lambda: "fault" in read_phases(folder))
        terminal.close()
        wait_until(lambda: "heal" in read_phases(folder))
        terminal.process.send_signal(signal.SIGHUP)
        assert terminal.process.wait(120) == code
    assert read_phases(folder)[-6:] == ["heal", "recover", "settle", "final", "down", "end"]
    assert (folder / "results.json").is_file() and not (folder / "crash.txt").exists()
