"""Metamorphic tests: changing the names, format, unrelated operations or clocks of a transaction history does not change its verdict.

There is no oracle; the same checker is asked twice. That covers what oracles do not: the path from a file to the rules, and histories too
large for them. Here processes continue after operations with an unknown outcome, as those of some clients do.
"""

import random
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import pytest

from splitbrain.checkers.list_append import checker as lists
from splitbrain.checkers.models import implied, load_model_table
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.history.formats import jepsen_edn, jsonl
from splitbrain.harness.history.history import History
from splitbrain.harness.history.read import read_history
from splitbrain.harness.history.write import write_history
from testkit.checkers import oracle_list_append, oracle_rw_register
from testkit.checkers.histories_agreement import txn_history
from testkit.checkers.histories_list_append import simulate_clients, valid_history
from tests.checkers.list_append_examples import renumber

ODD_VALUES: list[Any] = [
    [],
    1,
    1.5,
    True,
    "1",
    False,
    0,
    "true",
    [1],
    {"a": 1},
    'é"q\\',
    1 << 70,
    -3,
    1.0,
    {"b": [None]},
    "nil",
    10**18,
    "",
    0.0,
]
KEYS: list[Any] = [0, "0", True, 1, "x y", None, 1.0]
REAL_TIME_MODELS = {"strict-serializable", "strong-snapshot-isolation", "strong-read-committed", "strong-read-uncommitted", "linearizable"}
DECIDED = sorted({
    "read-uncommitted", "read-committed", "read-atomic", "causal-cerone", "snapshot-isolation", "serializable", "strict-serializable",
    "strong-session-snapshot-isolation", "strong-session-serializable", "strong-snapshot-isolation",
})  # fmt: skip


class Claims(NamedTuple):
    """A verdict's claims. `out` has all models that are ruled out."""

    valid: Any
    counts: dict[str, int]
    out: frozenset[str]
    holds: frozenset[str]


def ask(name, history, model):
    verdict = find("checkers", name)(consistency=model).check(history, CheckContext())
    out = frozenset([*verdict.not_models, *verdict.facts.get("also_not", ())])
    return Claims(verdict.valid, verdict.counts, out, implied(verdict.holds))


def sample_case(seed):
    """Return a random (checker, history, model), and the RNG for further choices."""
    rng = random.Random(seed)
    if seed % 2:
        return "list-append", reuse_processes(oracle_list_append.random_history(rng), rng), rng.choice(DECIDED), rng
    make = rng.choice([oracle_rw_register.random_history, txn_history])
    return "rw-register", reuse_processes(make(rng), rng), rng.choice(DECIDED), rng


def reuse_processes(history, rng):
    """Reuse the ids of finished or crashed processes for processes that begin later."""
    first, last = {}, {}
    for op in history.ops:
        first.setdefault(op.process, op.index)
        last[op.process] = op
    ends, name = {}, {}  # process -> its last op so far
    for process in sorted(first, key=first.__getitem__):
        free = [other for other, op in ends.items() if op.type != "invoke" and op.index < first[process]]
        name[process] = rng.choice(free) if free and rng.random() < 0.8 else process
        ends[name[process]] = last[process]
    return renumber([msgspec.structs.replace(op, process=name[op.process]) for op in history.ops])


def renamed(history, key, element, process=lambda process: process):
    def held(value):
        return None if value is None else [*map(element, value)] if isinstance(value, list) else element(value)

    def value(mops):
        return mops and [[f, key(k), held(v)] for f, k, v in mops]

    return renumber([msgspec.structs.replace(op, process=process(op.process), value=value(op.value)) for op in history.ops])


def with_nemesis(history, rng):
    ops = []
    for op in history.ops:
        if rng.random() < 0.2:
            process, type_ = rng.choice(["nemesis", "nemesis:1"]), rng.choice(["invoke", "info", "ok"])
            ops.append(Op(0, 0, process, type_, "cut", rng.choice(["n1", {"a": 1}])))
        ops.append(op)
    return renumber(ops)


@pytest.mark.costly
def test_names_and_nemesis_ops_do_not_change_the_verdict():
    for seed in range(80):
        name, history, model, rng = sample_case(seed)
        claims = ask(name, history, model)
        changed = {
            "odd": renamed(history, KEYS.__getitem__, lambda v: ODD_VALUES[v] if v < len(ODD_VALUES) else ["odd", v]),
            "strings": renamed(history, "k{}".format, "v{}".format, lambda process: 10**6 - process),
            "nemesis": with_nemesis(history, rng),
        }
        for how, other in changed.items():
            assert ask(name, other, model) == claims, (seed, how)


def write_bare(history, path):
    """Write a history as other tools do, without a header or null fields."""
    lines = [{name: getattr(op, name) for name in ("index", "time", "process", "type", "f", "value")} for op in history.ops]
    path.write_bytes(b"".join(msgspec.json.encode(line) + b"\n" for line in lines))


def write_array(history, path):
    lines = [{"type": op.type, "f": op.f, "value": op.value, "process": str(op.process)} for op in history.ops]
    path.write_bytes(msgspec.json.encode(lines))


WRITERS = {"ours.jsonl": write_history, "bare.jsonl": write_bare, "array.json": write_array, "elle.edn": write_history}


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("large", [False, True], ids=["ordinary", "as large ones"])
def test_every_format_and_reader_gives_the_same_verdict(tmp_path, monkeypatch, large, sample):
    """Large files are read as arrays; here small ones are, too, wherever they are of the usual kind."""
    if large:
        monkeypatch.setattr(jsonl, "LARGE_TXNS", 0)
        monkeypatch.setattr(jepsen_edn, "MIN_TXN_COLUMN_BYTES", 0)
        monkeypatch.setattr(lists, "MIN_OPS_FOR_ARRAYS", 0)
    arrays = 0
    for seed in range(100, 100 + sample(50, quick=15)):
        name, history, model, rng = sample_case(seed)
        if rng.random() < 0.3:
            history = renamed(history, KEYS.__getitem__, lambda v: ODD_VALUES[v] if v < len(ODD_VALUES) else ["odd", v])
        claims = ask(name, history, model)
        for file, write in WRITERS.items():
            write(history, Path(tmp_path / file))
            read = read_history(tmp_path / file)
            arrays += read.txns is not None
            assert ask(name, read, model) == claims, (seed, file)
    assert (arrays > sample(50, quick=15)) is large


def registers(mops, store, stale):
    done = []
    for f, k, v in mops:
        if f == "w":
            store[k] = v
        done.append([f, k, store.get(k)])
    return done


def interleave_histories(history, others, rng):
    """Interleave two histories, each in its own order, with separate processes and keys."""
    others = renamed(others, "other {}".format, lambda v: v, lambda process: process + 10**6)
    lines, ops = [list(history.ops), list(others.ops)], []
    share = rng.choice([0.5, len(history) / (len(history) + len(others))])
    while any(lines):
        line = lines[rng.random() > share]
        ops += [line.pop(0)] if line else []
    return renumber(ops)


@pytest.mark.costly
def test_a_valid_history_beside_another_one_changes_nothing(sample):
    company = {"list-append": valid_history(60, 1), "rw-register": simulate_clients("w", registers, 60, 1, 12, 8, 24, 0.0)}
    for seed in range(200, 200 + sample(100, quick=30)):
        name, history, model, rng = sample_case(seed)
        alone, beside = ask(name, history, model), ask(name, interleave_histories(history, company[name], rng), model)
        if alone.valid == "unknown":  # nothing was read: now something was
            assert beside.valid is not False, seed
        else:
            assert beside.valid == alone.valid and beside.out == alone.out, (seed, alone, beside)
        assert not (beside.holds & alone.out or alone.holds & beside.out), seed


def reorder_processes(history, rng):
    """Interleave the processes differently, keeping the order within each."""
    lines: dict[int, list[Op]] = {}
    for op in history.ops:
        lines.setdefault(op.process, []).append(op)
    ops = []
    while lines:
        process = rng.choice(list(lines))
        ops.append(lines[process].pop(0))
        if not lines[process]:
            del lines[process]
    return renumber(ops)


@pytest.mark.costly
def test_models_without_real_time_ignore_order_between_processes():
    for seed in range(300, 380):
        name, history, model, rng = sample_case(seed)
        shifted = reorder_processes(history, rng)
        claims, other = ask(name, history, model), ask(name, shifted, model)
        if "unknown" not in (claims.valid, other.valid):
            assert claims.out - REAL_TIME_MODELS == other.out - REAL_TIME_MODELS, (seed, claims, other)
        sessions = ask(name, History(shifted.ops, {"order": "session"}), model)
        for one in (other, sessions):
            assert not ((one.holds & claims.out) | (claims.holds & one.out)) - REAL_TIME_MODELS, (seed, claims, one)


def test_verdicts_respect_implications_between_models():
    """The same models are ruled out whichever is requested, and verdicts respect the implications between models."""
    models = [model for model in load_model_table().implies if model != "causal"]  # of transactions this name means another one
    for seed in range(400, 412):
        name, history, _, _ = sample_case(seed)
        claims = {model: ask(name, history, model) for model in models}
        for strong in models:
            for weak in load_model_table().implies[strong] - {"causal"}:
                assert claims[strong].valid is not True or claims[weak].valid is True, (seed, strong, weak)
                assert claims[weak].valid is not False or claims[strong].valid is False, (seed, strong, weak)
        assert len({one.out for one in claims.values()}) == 1, seed
