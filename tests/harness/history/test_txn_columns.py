"""Transaction columns match the general reader, or else there are none: on normal, unusual and mutated files, in JSON and EDN."""

import json
import random
from pathlib import Path

import pytest

from splitbrain.checkers.transactions.txns import UNSEEN, JsonValue, read_list_txns, read_register_txns, to_hashable
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.arrays import pieces as pieces_module
from splitbrain.harness.history.arrays.columns import LazyOps
from splitbrain.harness.history.arrays.txn_columns import NEVER, read_txn_columns
from splitbrain.harness.history.formats import jepsen_edn, jsonl
from splitbrain.harness.history.history import History
from tests.harness.history.decoded_columns import decode_transactions

HEADER = b'{"splitbrain":1}\n'


def generate_text(rng, *, edn, registers=False, ours=False, count=60):
    """Return the lines of a small random history with fails, infos, strings, nemesis ops and errors."""
    lines, store, open_ = [], {}, {}
    blank, null = (" ", "nil") if edn else (",", "null")

    def word(w):
        return f":{w}" if edn else f'"{w}"'

    def scalar(v):
        return null if v is None else f'"{v}"' if isinstance(v, str) else str(v)

    def mop(f, k, v):
        held = f"[{blank.join(map(scalar, v))}]" if isinstance(v, list) else scalar(v)
        return f"[{word(f)}{blank}{scalar(k)}{blank}{held}]"

    def line(type_, process, value, error=None):
        value = null if value is None else f"[{blank.join(mop(*m) for m in value)}]"
        fields = [("index", len(lines)), ("time", rng.randint(0, 10**9)), ("process", process), ("type", word(type_)), ("f", word("txn"))]
        fields.append(("value", value))
        if edn and rng.random() < 0.5:
            fields = [fields[3], fields[4], fields[5], fields[2], fields[1], fields[0]]
        if ours or error:
            fields += [("error", error or null), ("node", rng.choice([null, '"n1"']))]
            fields.append(("ext", null if edn or len(lines) % 3 else '{"sql":["SELECT \\"v\\" }",1.5],"final?":true}'))
        if edn:
            lines.append("{" + ", ".join(f":{n} {v}" for n, v in fields) + "}")
        else:
            lines.append("{" + ",".join(f'"{n}":{v}' for n, v in fields) + "}")

    write, processes = ("w" if registers else "append"), list(range(4))
    for number in range(count):
        at = rng.randrange(4)
        process = processes[at]
        if process not in open_:
            value = []
            for _ in range(rng.randint(0 if rng.random() < 0.05 else 1, 3)):
                k = rng.choice([1, 2, "a", "b c"])
                value.append(("r", k, None) if rng.random() < 0.5 else (write, k, rng.choice([number * 10 + len(value), f"s{number}"])))
            open_[process] = value
            line("invoke", process, value)
            continue
        value = open_.pop(process)
        type_ = rng.choices(["ok", "fail", "info"], [8, 1, 1])[0]
        if type_ == "ok":
            done = []
            for f, k, v in value:
                held = store.setdefault(k, None if registers else [])
                if f == "r":
                    v = held if registers else rng.choice([list(held), list(held)[: rng.randint(0, len(held))], list(held)[::-1]])
                    v = v if v or rng.random() < 0.5 else None
                elif registers:
                    store[k] = v
                else:
                    held.append(v)
                done.append((f, k, v))
            line("ok", process, done)
        else:
            reason = rng.choice([":timeout", '[:timeout "n1"]'] if edn else ['"timeout"', '["a","b"]', r'"said \"no\" \\ \n"'])
            line(type_, process, None if ours and rng.random() < 0.5 else value, rng.choice([None, reason]))
            processes[at] += 4 if type_ == "info" else 0
    for type_ in ("invoke", "info") * rng.randint(0, 2):
        fields = [("index", len(lines)), ("time", 5), ("process", word("nemesis")), ("type", word(type_)), ("f", word("cut"))]
        fields.append(("value", '["n1" {:of 3.5}]' if edn else '{"of":3.5}'))
        lines.append("{" + (", ".join(f":{n} {v}" for n, v in fields) if edn else ",".join(f'"{n}":{v}' for n, v in fields)) + "}")
    return "".join(text + "\n" for text in lines).encode()


def read_general(data, edn):
    """Return the history from the general reader, or None if it rejects the data."""
    try:
        return jepsen_edn._parse_ops(Path("h"), data) if edn else jsonl._read_lines(Path("h"), data)
    except (HistoryError, UnicodeDecodeError, RecursionError):
        return None


def try_read_columns(data, edn):
    begin = data.find(b"\n") + 1 if data.startswith(b'{"splitbrain"') else 0
    return read_txn_columns(data, begin, edn=edn, ours=begin > 0)


def expected_txns(history, registers):
    def value(mop, txn):
        if txn.outcome == "fail" and mop.kind == "r":
            return "?"
        if mop.value is UNSEEN:
            return None
        return list(mop.value) or None if isinstance(mop.value, tuple) and not isinstance(mop.value, JsonValue) else mop.value

    numbers = {"ok": 1, "fail": 2, "info": 3}
    return [
        (
            txn.call,
            txn.ret if txn.ret < NEVER else NEVER,
            -1 if txn.done is None else txn.done,
            numbers[txn.outcome],
            [(m.kind, m.key, value(m, txn)) for m in txn.mops],
        )
        for txn in (read_register_txns if registers else read_list_txns)(history)
    ]


def normalize_empty_lists(txns):
    """Replace empty lists by null, since the read of an unwritten key may be either."""
    return [(*txn[:4], [(f, k, None if v == [] else v) for f, k, v in txn[4]]) for txn in txns]


def has_same_ops(found, history):
    import numpy as np

    count = len(found.kind)
    return found.ops(np.arange(count)) == list(history.ops) and count == len(history.ops)


@pytest.mark.costly
@pytest.mark.parametrize("edn", [False, True], ids=["jsonl", "edn"])
@pytest.mark.parametrize("registers", [False, True], ids=["lists", "registers"])
def test_columns_match_general_reader(edn, registers, sample):
    taken = 0
    for seed in range(sample(120, quick=30)):
        rng = random.Random(seed)
        ours = not edn and seed % 2 == 0
        data = (HEADER if ours else b"") + generate_text(rng, edn=edn, registers=registers, ours=ours)
        found, history = try_read_columns(data, edn), read_general(data, edn)
        if found is None:
            continue
        taken += 1
        assert has_same_ops(found, history), seed
        assert normalize_empty_lists(decode_transactions(found)) == normalize_empty_lists(expected_txns(history, registers)), seed
    assert taken > sample(80, quick=20), taken


@pytest.mark.slow
@pytest.mark.parametrize("edn", [False, True], ids=["jsonl", "edn"])
def test_mutated_file_gives_no_columns_or_matches_general_reader(edn):
    same = 0
    for seed in range(2500):
        rng = random.Random(seed)
        data = bytearray(HEADER if not edn and seed % 3 == 0 else b"") + generate_text(
            rng, edn=edn, ours=not edn and seed % 3 == 0, count=14
        )
        for _ in range(rng.randint(1, 2)):
            at = rng.randrange(len(data))
            choice = rng.randrange(4)
            if choice == 0:
                data[at : at + 1] = bytes([rng.choice(b'0123456789-,:[]{}" \\nrtaw.e\n\x00\xff')])
            elif choice == 1:
                del data[at : at + rng.randint(1, 3)]
            elif choice == 2:
                data[at:at] = bytes(rng.choices(b'019-,:[]{}" nil', k=rng.randint(1, 2)))
            else:
                other = rng.randrange(len(data))
                data[at : at + 4] = data[other : other + 4]
        data = bytes(data)
        found = try_read_columns(data, edn)
        if found is None:
            continue
        history = read_general(data, edn)
        assert history is not None and not history.notes, (seed, data)
        assert has_same_ops(found, history), (seed, data)
        try:
            txns = expected_txns(history, False)
        except HistoryError:  # a micro-op of registers: the columns hold it, the checker refuses it
            assert (found.f == 2).any() or (found.length == -2)[found.f == 0].any()
            continue
        assert normalize_empty_lists(decode_transactions(found)) == normalize_empty_lists(txns), (seed, data)
        same += 1
    assert same > 40, same


def rewrite_as_foreign(data, rng):
    """Rewrite the lines as another tool would: with spaces, another field order, more fields, and perhaps no index."""
    more = {"host": "db-1", "latencyMs": 1.25, "tags": ["a", {"b": None}]} if rng.random() < 0.5 else {}
    indexed, order = rng.random() < 0.6, rng.random()
    lines = []
    for line in data.splitlines():
        op = {**json.loads(line), **more}
        if not indexed:
            del op["index"]
        names = sorted(op, key=lambda name: hash((name, order)))
        lines.append(json.dumps({name: op[name] for name in names}) + "\n")
    return "".join(lines).encode()


@pytest.mark.slow
@pytest.mark.parametrize("registers", [False, True], ids=["lists", "registers"])
def test_files_of_other_tools_have_columns_too(registers):
    taken = 0
    for seed in range(150):
        rng = random.Random(seed)
        data = rewrite_as_foreign(generate_text(rng, edn=False, registers=registers, ours=False), rng)
        found = try_read_columns(data, False)
        if found is None:
            continue
        taken += 1
        history = read_general(data, False)
        assert has_same_ops(found, history), seed
        assert normalize_empty_lists(decode_transactions(found)) == normalize_empty_lists(expected_txns(history, registers)), seed
    assert taken > 60, taken


@pytest.mark.slow
@pytest.mark.parametrize("how", ["ours", "edn", "foreign"])
@pytest.mark.parametrize("registers", [False, True], ids=["lists", "registers"])
def test_parallel_pieces_give_same_columns(how, registers, monkeypatch):
    taken = pieces = 0
    for seed in range(120):
        rng = random.Random(seed)
        data = generate_text(rng, edn=how == "edn", registers=registers, ours=False, count=30)
        data = rewrite_as_foreign(data, rng) if how == "foreign" else data
        with monkeypatch.context() as patch:
            patch.setattr(pieces_module, "MIN_PIECE_BYTES", rng.choice([150, 700, 2500]))
            patch.setattr(pieces_module, "count_cores", lambda: 4)
            pieces += len(pieces_module.split_into_pieces(data, 0)) - 1
            found = try_read_columns(data, how == "edn")
        if found is None:
            continue
        taken += 1
        history = read_general(data, how == "edn")
        assert has_same_ops(found, history), seed
        assert normalize_empty_lists(decode_transactions(found)) == normalize_empty_lists(expected_txns(history, registers)), seed
        whole = try_read_columns(data, how == "edn")
        assert [found.key_name(n) for n in range(len(found.key_texts[0]))] == [whole.key_name(n) for n in range(len(whole.key_texts[0]))]
        assert found.errors.tolist() == whole.errors.tolist() and found.odd == whole.odd
    assert taken > 50 and pieces > 2 * taken, (taken, pieces)


def test_lines_outside_grammar_give_no_columns():
    line = b'{"index":%d,"time":0,"process":0,"type":"%s","f":"txn","value":%s}\n'
    good = line % (0, b"invoke", b'[["r",1,null]]') + line % (1, b"ok", b'[["r",1,[1,2]]]')
    assert try_read_columns(good, False) is not None
    for bad in (
        good[:-2],  # torn
        good.replace(b'"index":0', b'"index":2'),
        good.replace(b"[1,2]", b"[1,null]"),
        good.replace(b"[1,2]", b"[1,-0]"),
        good.replace(b"[1,2]", b"[01,2]"),
        good.replace(b'"f":"txn"', b'"f":"txns"'),
        good.replace(b'"time":0', b'"time":0,"time":0'),
        good.replace(b'"process":0', b'"process":-1'),
        good.replace(b'"f":"txn",', b""),
        good.replace(b'"ok"', b'"invoke"'),
        good.replace(b'["r",1,[1,2]]', b'["r",1,[1,2],3]'),
        good.replace(b'["r",1,[1,2]]', b'["x",1,[1,2]]'),
        good.replace(b'[["r",1,[1,2]]]', b"null"),
        good.replace(b'[["r",1,null]]}\n', b"null}\n").replace(b'"type":"ok"', b'"type":"fail"'),
        good + b"\n",
    ):
        assert try_read_columns(bad, False) is None, bad
    for element in (2.0, [2], True, 1234567890123456789):  # none is taken for an integer
        found = try_read_columns(good.replace(b"[1,2]", json.dumps([1, element]).encode()), False)
        assert decode_transactions(found)[0][4] == [("r", 1, [1, to_hashable(element)])]


def test_single_ops_are_decoded_without_reading_all():
    data = generate_text(random.Random(3), edn=False)
    history = jsonl._read_lines(Path("h"), data)
    lazy = History(LazyOps(try_read_columns(data, False), lambda: pytest.fail("nobody asked for all")))
    assert lazy.ops[7] == history.ops[7] and lazy.ops[-1] == history.ops[-1]
    assert lazy.ops[3:9:2] == history.ops[3:9:2] and len(lazy) == len(history)
    with pytest.raises(IndexError):
        _ = lazy.ops[len(history)]
    lazy.txns = try_read_columns(data, False)
    assert list(lazy.calls(nemesis=True)) == list(history.calls(nemesis=True))
