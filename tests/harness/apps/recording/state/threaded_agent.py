"""Runs the agent for files or for SQLite in a thread, so that a test can replace its system calls and needs no new process."""

import contextlib
import socket
import sys
import threading
from types import SimpleNamespace

from splitbrain.harness.apps.recording.state.files_helper import Channel
from splitbrain.harness.clusters.docker.engine.streams import FrameParser

SILENCE_S = 10


def replace_module(monkeypatch, user, module, **members):
    """Give `user` a copy of a module that it has imported, and return the copy. Changing that affects no other code."""
    copy = SimpleNamespace(**vars(module) | members)
    monkeypatch.setattr(user, module.__name__, copy)
    return copy


@contextlib.contextmanager
def serve_in_thread(monkeypatch, agent):
    """Yield a channel to the `serve` function of an agent's module."""
    ours, theirs = socket.socketpair()
    reader, writer = theirs.makefile("rb"), theirs.makefile("wb")
    streams = {"stdin": SimpleNamespace(buffer=reader), "stdout": SimpleNamespace(buffer=writer, flush=writer.flush)}
    replace_module(monkeypatch, agent, sys, **streams)

    def serve():
        with theirs, reader, writer, contextlib.suppress(SystemExit):
            agent.serve()

    thread = threading.Thread(target=serve, daemon=True)
    thread.start()
    channel = Channel(ours, FrameParser(terminal=True))
    ours.settimeout(SILENCE_S)
    try:
        yield channel
    finally:
        channel.close()
        thread.join(SILENCE_S)
    assert not thread.is_alive(), "the agent has outlived its input"
