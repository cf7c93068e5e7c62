"""Generates large histories for benchmarks, like those used for other tools: many concurrent clients, a few hot keys, some failures.

The same arguments give the same bytes. The formats are JSON lines with six fields, EDN as Jepsen writes it, and Plume's text.

In `generate_transactions`, `kind` is "append" for lists or "rw" for registers. A transaction has 1 to 4 micro-ops on `live` keys, each key
half as likely as the one before; a key is replaced after `most` writes. Each transaction takes effect at one moment between its two events.
2 % fail, and 0.2 % have an unknown outcome. The history is strictly serializable, unless `anomaly` is "si" (snapshot isolation, with write
skew) or "stale" (a share `rate` of the transactions reads stale values).
"""

from __future__ import annotations

import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Event = tuple[str, int, list[list[Any]]]  # type, process, micro-ops


def generate_transactions(
    kind: str, count: int, clients: int = 20, live: int = 10, most: int = 32, anomaly: str = "", rate: float = 0.0, seed: int = 1
) -> Iterator[Event]:
    """Yield invocations and completions in order. The module's docstring describes the arguments."""
    rng = random.Random(seed)
    write = "append" if kind == "append" else "w"
    active, next_key, writes = list(range(live)), live, dict[int, int]()
    store: dict[int, Any] = {}
    processes, next_process = list(range(clients)), clients
    state: list[Any] = [None] * clients

    def sample_mops() -> list[list[Any]]:
        nonlocal next_key
        mops: list[list[Any]] = []
        for _ in range(rng.randint(1, 4)):
            at = 0
            while at < live - 1 and rng.random() < 0.5:
                at += 1
            key = active[at]
            if rng.random() < 0.5:
                mops.append(["r", key, None])
                continue
            if writes.get(key, 0) >= most:
                key = active[at] = next_key
                next_key += 1
            writes[key] = writes.get(key, 0) + 1
            mops.append([write, key, writes[key]])
        return mops

    def execute(mops: list[list[Any]], snapshot: dict[int, Any] | None) -> list[list[Any]]:
        done, own = [], dict[int, Any]()
        stale = anomaly == "stale" and rng.random() < rate
        for f, key, value in mops:
            if f == "r":
                now = own.get(key, (snapshot if snapshot is not None else store).get(key))
                if stale and key not in own and now:
                    now = (now[:-1] if kind == "append" else now - 1) or None
                done.append(["r", key, now])
                continue
            own[key] = [*(own.get(key, (snapshot if snapshot is not None else store).get(key)) or []), value] if kind == "append" else value
            done.append([f, key, value])
        store.update(own)
        return done

    started = running = 0
    while started < count or running:
        client = rng.randrange(clients)
        call = state[client]  # None while idle; else (micro-ops, snapshot, outcome), with the outcome "" until it takes effect
        if call is None:
            if started < count:
                started, running = started + 1, running + 1
                mops = sample_mops()
                yield "invoke", processes[client], mops
                snapshot = {key: store.get(key) for _, key, _ in mops} if anomaly == "si" else None
                state[client] = (mops, snapshot, "")
        elif not call[2]:
            mops, snapshot, _ = call
            outcome = rng.choices(("ok", "fail", "info"), (0.978, 0.02, 0.002))[0]
            lost = snapshot is not None and any(f != "r" and snapshot[key] != store.get(key) for f, key, _ in mops)  # first committer wins
            if outcome == "fail" or lost or (outcome == "info" and rng.random() < 0.5):
                state[client] = (mops, snapshot, "fail" if lost else outcome)
            else:
                done = execute(mops, snapshot)
                state[client] = (done if outcome == "ok" else mops, snapshot, outcome)
        else:
            yield call[2], processes[client], call[0]
            running -= 1
            state[client] = None
            if call[2] == "info":
                processes[client], next_process = next_process, next_process + 1


def write_txns(path: Path, kind: str, count: int, format: str = "jsonl", **options: Any) -> None:
    """Write a file of transactions. The options are those of `generate_transactions`."""
    with path.open("w", buffering=1 << 20) as file:
        for index, (type_, process, mops) in enumerate(generate_transactions(kind, count, **options)):
            file.write(_format_line(format, index, type_, process, "txn", _format_mops(mops, format)))


def _format_line(format: str, index: int, type_: str, process: int, f: str, value: str) -> str:
    if format == "edn":
        return f"{{:index {index}, :time {index * 1000}, :type :{type_}, :process {process}, :f :{f}, :value {value}}}\n"
    return f'{{"index":{index},"time":{index * 1000},"process":{process},"type":"{type_}","f":"{f}","value":{value}}}\n'


def _format_mops(mops: list[list[Any]], format: str) -> str:
    separator, nil = (" ", "nil") if format == "edn" else (",", "null")
    texts = []
    for f, key, value in mops:
        name = f":{f}" if format == "edn" else f'"{f}"'
        shown = nil if value is None else f"[{separator.join(map(str, value))}]" if isinstance(value, list) else str(value)
        texts.append(f"[{name}{separator}{key}{separator}{shown}]")
    return f"[{separator.join(texts)}]"


def write_kv(path: Path, count: int, keys: int, clients: int = 20, format: str = "jsonl", seed: int = 1) -> None:
    """Write a linearizable history of reads and writes on independent registers, with unique values, as [key, value]."""
    rng = random.Random(seed)
    store: dict[int, int] = {}
    state: list[Any] = [None] * clients
    started = running = index = written = 0
    separator, nil = (" ", "nil") if format == "edn" else (",", "null")
    with path.open("w", buffering=1 << 20) as file:
        while started < count or running:
            client = rng.randrange(clients)
            call = state[client]
            if call is not None and not call[3]:
                f, key, value, _ = call
                if f == "write":
                    store[key] = value
                state[client] = (f, key, store.get(key), True)
                continue
            if call is None:
                if started == count:
                    continue
                started, running = started + 1, running + 1
                f, key, value = "read", rng.randrange(keys), None
                if rng.random() < 0.5:
                    written += 1
                    f, value = "write", written
                state[client], type_ = (f, key, value, False), "invoke"
            else:
                f, key, value, _ = call
                state[client], type_, running = None, "ok", running - 1
            file.write(_format_line(format, index, type_, client, f, f"[{key}{separator}{nil if value is None else value}]"))
            index += 1


def write_plume(path: Path, count: int, clients: int = 20, seed: int = 1) -> None:
    """Write committed register transactions as r(k,v,session,txn) and w(k,v,session,txn) lines, one session per client.

    Values are unique per key, and an initial transaction writes 0 to every key.
    """
    logs: dict[int, list[list[list[Any]]]] = {}
    client = list(range(clients))  # process -> client; after an unknown outcome, a client continues as a new process
    for type_, process, mops in generate_transactions("rw", count, clients, seed=seed):
        if type_ == "ok":
            logs.setdefault(client[process], []).append(mops)
        elif type_ == "info":
            client.append(client[process])
    keys = sorted({key for log in logs.values() for mops in log for _, key, _ in mops})
    written = {(key, value) for log in logs.values() for mops in log for f, key, value in mops if f == "w"}
    number = 1
    with path.open("w", buffering=1 << 20) as file:
        file.writelines(f"w({key},0,0,0)\n" for key in keys)
        for session, log in enumerate(logs.values(), 1):
            for mops in log:  # indeterminate transactions are omitted, so drop the reads of their writes
                kept = [mop for mop in mops if mop[0] == "w" or not mop[2] or (mop[1], mop[2]) in written]
                file.writelines(f"{f}({key},{value or 0},{session},{number})\n" for f, key, value in kept)
                number += bool(kept)
