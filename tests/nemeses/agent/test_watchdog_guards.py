"""The watchdog undoes the agent's faults however the agent ends, and only once the agent is dead."""

import json
import os
import signal
from types import SimpleNamespace
from unittest.mock import MagicMock, call

import pytest

from splitbrain.nemeses.agent.undo import watchdog

AGENT = 1234


@pytest.mark.parametrize(
    ("status", "hangs", "code", "said"),
    [
        (0, False, 0, []),
        (1 << 8, False, 3, []),
        (signal.SIGSEGV, False, 3, [b"it was killed by signal 11\n"]),
        (signal.SIGKILL, True, 3, [b"it hung for 0.01 s, so its watchdog killed it\n"]),
    ],
)
def test_faults_are_undone_after_the_agent_has_ended(monkeypatch, status, hangs, code, said):
    steps = MagicMock(**{"waitpid.return_value": (AGENT, status), "undo.return_value": ["a quota is left"]})
    system = SimpleNamespace(kill=steps.kill, waitpid=steps.waitpid, write=steps.write, WTERMSIG=os.WTERMSIG, WIFSIGNALED=os.WIFSIGNALED)
    handlers = {}
    monkeypatch.setattr(watchdog, "os", system)
    monkeypatch.setattr(watchdog, "signal", SimpleNamespace(**vars(signal) | {"signal": handlers.__setitem__}))
    monkeypatch.setattr(watchdog, "Ledger", lambda: SimpleNamespace(lease_s=0.01, apply_record=steps.apply_record, undo=steps.undo))
    reading, writing = os.pipe()
    with open(reading, "rb"), open(writing, "wb", buffering=0) as pipe:
        pipe.write(b"{}\n" + json.dumps({"note": "a change"}).encode() + b"\n")
        if not hangs:
            pipe.close()
        assert watchdog.watch(reading, AGENT) == code
    killed = [call.kill(AGENT, signal.SIGKILL)] if hangs else []
    written = [call.write(2, line) for line in (*said, b"a quota is left\n")]
    assert steps.mock_calls == [call.apply_record({"note": "a change"}), *killed, call.waitpid(AGENT, 0), call.undo(), *written]
    assert handlers[signal.SIGINT] == handlers[signal.SIGHUP] == signal.SIG_IGN
    handlers[signal.SIGTERM](signal.SIGTERM, None)
    assert steps.mock_calls[-1] == call.kill(AGENT, signal.SIGTERM)
