"""Runs a command on a real terminal, which the test can close as a user closes a window."""

import contextlib
import fcntl
import os
import pty
import select
import signal
import subprocess
import termios
import time

WAIT_LIMIT_S = 120


def _take_terminal():
    fcntl.ioctl(0, termios.TIOCSCTTY, 0)
    for number in (signal.SIGHUP, signal.SIGINT):  # pytest may have been started with them ignored
        signal.signal(number, signal.SIG_DFL)


class ClosableTerminal:
    """The terminal's own end. `text` is what it has shown."""

    def __init__(self, command):
        self._master, slave = pty.openpty()
        streams = {"stdin": slave, "stdout": slave, "stderr": slave}
        env = os.environ | {"TERM": "xterm"}  # with the live view
        self.process = subprocess.Popen(command, env=env, start_new_session=True, preexec_fn=_take_terminal, **streams)
        self.text = ""
        os.close(slave)

    def wait_until(self, condition):
        deadline = time.monotonic() + WAIT_LIMIT_S
        while not condition():
            assert time.monotonic() < deadline, self.text
            if select.select([self._master], [], [], 0.02)[0]:
                self.text += os.read(self._master, 1 << 16).decode(errors="replace")

    def type(self, keys):
        os.write(self._master, keys.encode())

    def close(self):
        if self._master is not None:
            os.close(self._master)
            self._master = None


@contextlib.contextmanager
def open_terminal(command):
    terminal = ClosableTerminal(command)
    try:
        yield terminal
    finally:
        print(terminal.text)
        terminal.process.kill()
        terminal.process.wait()
        terminal.close()
