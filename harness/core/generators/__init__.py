"""Generators: immutable values that decide which operation comes next.

This module exports all combinators, for workloads and schedules. core.py defines the protocol, and basic.py converts plain Python objects
into generators.
"""

from splitbrain.harness.core.generators.basic import LOG, SLEEP, Chain, Drawn, Fn, Once, Repeat, lift
from splitbrain.harness.core.generators.bounds import (
    OnUpdate,
    cycle,
    cycle_times,
    delay,
    filter_ops,
    limit,
    log,
    once,
    process_limit,
    sleep,
    stagger,
    time_limit,
    until_ok,
)
from splitbrain.harness.core.generators.choose import any_of, f_map, flip_flop, map_ops, mix, shortest_any, weighted
from splitbrain.harness.core.generators.core import PENDING, Context, Generator, Thread
from splitbrain.harness.core.generators.independent import concurrent_keys, sequential_keys
from splitbrain.harness.core.generators.rng import Dice
from splitbrain.harness.core.generators.threads import (
    clients,
    each_process,
    each_thread,
    is_client,
    is_nemesis,
    nemesis,
    on_threads,
    phases,
    reserve,
    synchronize,
)

__all__ = [
    "LOG",
    "PENDING",
    "SLEEP",
    "Chain",
    "Context",
    "Dice",
    "Drawn",
    "Fn",
    "Generator",
    "OnUpdate",
    "Once",
    "Repeat",
    "Thread",
    "any_of",
    "clients",
    "concurrent_keys",
    "cycle",
    "cycle_times",
    "delay",
    "each_process",
    "each_thread",
    "f_map",
    "filter_ops",
    "flip_flop",
    "is_client",
    "is_nemesis",
    "lift",
    "limit",
    "log",
    "map_ops",
    "mix",
    "nemesis",
    "on_threads",
    "once",
    "phases",
    "process_limit",
    "repeat",
    "reserve",
    "sequential_keys",
    "shortest_any",
    "sleep",
    "stagger",
    "synchronize",
    "time_limit",
    "until_ok",
    "weighted",
]


def repeat(child: object, n: int = -1) -> Generator:
    """Repeat the child's first operation forever, or n times. The child is never advanced."""
    return Repeat(child, n)
