"""The user's command: how it is checked, where its output goes, and that nothing of it outlives the run."""

import asyncio
import os
import pty
import select
import subprocess
import sys

import pytest

from splitbrain.harness.apps.recording.command import check_command, run_command
from splitbrain.harness.core.errors import UsageError

PRELUDE = "import asyncio, os, sys; from splitbrain.harness.apps.recording.command import *; "


@pytest.mark.parametrize(
    ("name", "problem"),
    [
        ("", "no command after --"),
        ("no-such-command", "the command no-such-command does not exist"),
        ("pytest --password x", "begins with pytest was given as one word"),
        ("TOKEN=x", r"TOKEN=\.\.\. is not a command"),
        (__file__, "chmod"),
    ],
)
def test_a_command_that_cannot_start_gets_one_sentence(name, problem):
    with pytest.raises(UsageError, match=problem):
        check_command([name])


async def test_the_exit_code_is_returned_and_the_output_goes_to_stderr(capfd):
    assert await run_command(["sh", "-c", 'cat; echo "$0"; exit 3', "a $b"]) == 3
    assert await run_command(["sh", "-c", "kill -9 $$"]) == 137
    assert capfd.readouterr() == ("", "a $b\n")


@pytest.mark.parametrize("ending", ["exit", "cancel", "kill"])
async def test_the_commands_children_end_with_it(tmp_path, ending):
    os.mkfifo(pipe := tmp_path / "pipe")
    command = ["sh", "-c", f"exec >{pipe}; sleep 600 & echo started; {'' if ending == 'exit' else 'wait'}"]
    if ending == "kill":
        harness = await asyncio.create_subprocess_exec(sys.executable, "-c", f"{PRELUDE}asyncio.run(run_command(sys.argv[1:]))", *command)
    else:
        running = asyncio.create_task(run_command(command))
    with await asyncio.to_thread(open, pipe) as output:
        assert await asyncio.to_thread(output.readline) == "started\n"
        if ending == "kill":
            harness.kill()
        elif ending == "cancel":
            running.cancel()
        await asyncio.wait([asyncio.ensure_future(harness.wait()) if ending == "kill" else running])
        assert select.select([output], [], [], 60)[0] and output.read() == ""  # no process has it open any more


@pytest.mark.costly
def test_a_line_is_read_from_the_terminal_in_a_background_group():
    ours, theirs = pty.openpty()
    child = "os.setpgid(0, 0); print(repr(asyncio.run(read_line())), flush=True)"
    program = f"{PRELUDE}import fcntl, termios; fcntl.ioctl(0, termios.TIOCSCTTY, 0)\nif os.fork(): os.wait()\nelse: {child}"
    os.write(ours, b"yes\n")
    done = subprocess.run([sys.executable, "-c", program], stdin=theirs, capture_output=True, start_new_session=True, timeout=60)
    os.close(ours)
    os.close(theirs)
    assert done.stdout == b"'yes\\n'\n"
