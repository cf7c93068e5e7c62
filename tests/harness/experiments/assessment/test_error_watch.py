"""The first row waits only while an error in the copy's output may repeat."""

import contextlib
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.docker.copies.start.output import SERVICE  # loaded before its Engine is replaced
from splitbrain.harness.core.protocols.containers import parse_start_time
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.experiments.assessment import error_watch

BEGAN = 1000


@pytest.mark.parametrize(("times", "counts", "waited_s"), [([], [], 0), (range(990, 1001), [], 3), (range(991, 1020, 2), [6], 12)])
def test_the_watch_ends_with_the_error(monkeypatch, times, counts, waited_s):
    clock = SimpleNamespace(now=BEGAN, time=lambda: clock.now, sleep=lambda seconds: setattr(clock, "now", clock.now + seconds))

    def read_logs(*_, **__):
        stamps = [datetime.fromtimestamp(time, UTC).isoformat() for time in times if time <= clock.now]
        return "".join(f"{stamp} \x1b[31mERROR\x1b[0m: redis://app:hunter2secret@app:6379 is full\r\n" for stamp in stamps).encode()

    api = SimpleNamespace(
        containers=lambda **_: [{"Id": "1", "Labels": {SERVICE: "app"}}, {"Id": "resolver", "Labels": {}}],
        inspect_container=lambda _: {"NetworkSettings": {"Networks": {"default": {"IPAddress": "", "Aliases": None}}}},
        logs=read_logs,
    )
    engine = SimpleNamespace(api=api, to_local_time=parse_start_time, close=lambda: None, translate_errors=contextlib.nullcontext)
    monkeypatch.setattr("splitbrain.harness.clusters.docker.engine.engine.Engine", lambda: engine)
    monkeypatch.setattr(error_watch, "time", clock)
    errors = error_watch.watch_errors(Copy("abc123", "sb", "", dependencies={"app": ()}), lambda _: None)
    assert ([error.count for error in errors], clock.now - BEGAN) == (counts, waited_s)
    assert "hunter2secret" not in str(errors)
