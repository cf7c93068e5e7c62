"""The Engine's events are selected by its own clock. No Engine."""

import contextlib
import queue
from types import SimpleNamespace

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.nodes.watch import EventWatcher

YEAR_2100 = 4_102_444_800


def test_only_exits_after_the_start_count_although_the_engines_clock_is_ahead():
    def list_events(since, **_):
        for name, time in (("earlier", YEAR_2100 - 1), ("later", YEAR_2100 + 1)):
            if time >= float(since):
                yield {"Action": "die", "timeNano": time * 10**9, "Actor": {"Attributes": {"name": name}}}

    engine, exits = object.__new__(Engine), queue.Queue()
    engine.api = SimpleNamespace(events=list_events, info=lambda: {"SystemTime": "2100-01-01T01:00:00.123456789+01:00"})
    with contextlib.closing(EventWatcher(engine, {"earlier": "n1", "later": "n2"}, print, lambda node, *_: exits.put(node))) as watcher:
        watcher.start()
        assert exits.get(timeout=60) == "n2"
