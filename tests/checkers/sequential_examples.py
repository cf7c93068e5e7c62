"""Builds register histories for the tests of sequential consistency and session guarantees."""

import random

import msgspec

from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History


def history(text):
    """Parse lines `process f key value [info | fail]`. Each operation completes at once."""
    ops = []
    for line in text.strip().splitlines():
        process, f, key, value, *outcome = line.split()
        value = msgspec.json.decode(value)
        asked = None if f == "read" else value
        for type_, shown in (("invoke", asked), (outcome[0] if outcome else "ok", value)):
            ops.append(Op(len(ops), len(ops) * 1000, int(process), type_, f, {"key": key, "value": shown}))
    return History(ops)


def lagging(count, seed, clients=5, keys=3):
    """Return the lines of a history that is sequential but not linearizable: each process reads a lagging copy of one log of writes."""
    rng = random.Random(seed)
    log, position, stores, lines = [], [0] * clients, [{} for _ in range(clients)], []
    for i in range(count):
        c, key = rng.randrange(clients), f"k{rng.randrange(keys)}"
        write = rng.random() < 0.4
        if write:
            log.append((key, i))
        to = len(log) if write else max(position[c], len(log) - rng.randrange(12))
        for changed, value in log[position[c] : to]:
            stores[c][changed] = value
        position[c] = to
        lines.append(f"{c} write {key} {i}" if write else f"{c} read {key} {msgspec.json.encode(stores[c].get(key)).decode()}")
    return lines
