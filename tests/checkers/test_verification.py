"""Every witness is re-checked before it is shown: true ones pass under every option, planted ones give UNKNOWN."""

import json
import random

import msgspec
import pytest

import splitbrain
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.witnesses import verify
from splitbrain.harness.check.witnesses.verify import UNVERIFIED, check_and_verify
from splitbrain.harness.core.errors import TooManyOrders
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History
from splitbrain.harness.history.read import read_history
from testkit.checkers import histories_list_append, histories_sessions, special_purpose
from tests.harness import runs

REJECTED_REASON = "the independent verifier rejected its witness"


def record(rng, count, ask, answer, clients=4, crash=0.05):
    """Simulate overlapping clients. `answer(f, value)` applies an op as it completes. Some fail, and some crash with or without effect."""
    ops, pending, process = [], {}, list(range(clients))
    while count or pending:
        client = rng.randrange(clients)
        if client not in pending and count:
            count, pending[client] = count - 1, ask()
            ops.append(Op(len(ops), len(ops) * 1000, process[client], "invoke", *pending[client]))
        elif client in pending:
            f, value = pending.pop(client)
            type_ = rng.choice(["info", "fail"]) if rng.random() < crash else "ok"
            given = answer(f, value) if type_ == "ok" or (type_ == "info" and rng.random() < 0.5) else value
            ops.append(Op(len(ops), len(ops) * 1000, process[client], type_, f, given if type_ == "ok" else value))
            process[client] += clients * (type_ == "info")
    return History(ops)


def seen(rng, versions, wrong):
    """Return the latest version or, sometimes, an older one or one that nobody wrote."""
    if rng.random() >= wrong:
        return versions[-1]
    return rng.choice(versions[-4:]) if rng.random() < 0.93 else 10**6


def keyed(form, key, value):
    return {"plain": value, "named": {"key": key, "value": value}, "tuple": [key, value]}[form]


def unkeyed(form, value):
    return (0, value) if form == "plain" else (value["key"], value["value"]) if form == "named" else value


def registers(rng, count, form="named", initial=None, wrong=0.1):
    versions, numbers = {}, iter(range(1, count + 1))

    def ask():
        f = rng.choice(["read", "write"])
        return f, keyed(form, rng.randrange(2), next(numbers) if f == "write" else None)

    def answer(f, value):
        key, written = unkeyed(form, value)
        versions.setdefault(key, [initial]).extend([written] * (f == "write"))
        return value if f == "write" else keyed(form, key, seen(rng, versions[key], wrong))

    return record(rng, count, ask, answer)


def transactions(rng, count, initial=None, wrong=0.1, lists=False):
    versions, numbers = {}, iter(range(1, 4 * count + 1))

    def ask():
        keys = [rng.randrange(4) for _ in range(rng.randint(1, 3))]
        return "txn", [["r", key, None] if rng.random() < 0.5 else ["append" if lists else "w", key, next(numbers)] for key in keys]

    def answer(_, mops):
        done = []
        for f, key, value in mops:
            known = versions.setdefault(key, [[] if lists else initial])
            known.extend([] if f == "r" else [[*known[-1], value] if lists else value])
            read = seen(rng, known, wrong)
            done.append([f, key, value if f != "r" else [read] if lists and read == 10**6 else read])
        return done

    return record(rng, count, ask, answer)


def sets(rng, count, form="plain", wrong=0.1):
    held, numbers = {}, iter(range(count))

    def ask():
        f = rng.choice(["add", "add", "read"])
        return f, keyed(form, rng.randrange(2), next(numbers) if f == "add" else None)

    def answer(f, value):
        key, element = unkeyed(form, value)
        elements = held.setdefault(key, [])
        elements.extend([element] * (f == "add" and rng.random() >= wrong / 2))
        extra = [rng.choice([*elements, -1])] * (rng.random() < wrong / 2)
        return value if f == "add" else keyed(form, key, [one for one in elements if rng.random() >= wrong / 4] + extra)

    return record(rng, count, ask, answer)


def containers(rng, count, add="enqueue", take="dequeue", wrong=0.1, crash=0.05):
    held, numbers = [], iter(range(1, count + 1))

    def answer(f, value):
        if f == add:
            held.append(value)
            return value
        return held.pop(rng.randrange(len(held)) if rng.random() < wrong else 0 if add == "enqueue" else -1) if held else None

    return record(rng, count, lambda: (add, next(numbers)) if rng.random() < 0.5 else (take, None), answer, crash=crash)


WEAKER = ["sequential", "causal", "PRAM", "monotonic-reads", "monotonic-writes", "read-your-writes", "writes-follow-reads"]
ISOLATION = ["strict-serializable", "serializable", "snapshot-isolation", "read-atomic", "causal-cerone"]
ASSUMED = {"wfr_keys": True, "sequential_keys": True, "linearizable_keys": True}
CASES = [  # checker, its options, the expected model; the history and its options
    *(("linearizable-register", {}, "", registers, {"form": form}) for form in ("plain", "named", "tuple")),
    *(("linearizable-register", {}, model, registers, {"wrong": 0.5}) for model in WEAKER),
    ("linearizable-register", {"initial": 0, "nil": "unknown"}, "", registers, {"initial": 0}),
    ("linearizable-register", {"nil": "unknown", "one_order": True}, "causal", registers, {"wrong": 0.5}),
    ("linearizable", {"model": "register", "nil": "unknown"}, "", registers, {"form": "tuple"}),
    ("linearizable", {"model": "queue"}, "", containers, {"wrong": 0.4}),
    ("sessions", {"versions": "realtime", "initial": 0}, "", registers, {"initial": 0, "wrong": 0.5}),
    ("sessions", {"one_order": True}, "causal", registers, {"form": "tuple", "wrong": 0.5}),
    ("staleness", {"max_versions": 0, "nil": "unknown"}, "", registers, {"wrong": 0.3}),
    *(("set-full", {"mode": mode}, "", sets, {"form": form}) for form in ("plain", "named", "tuple") for mode in ("set", "set-full")),
    *(("list-append", {}, model, transactions, {"lists": True}) for model in ISOLATION[:3]),
    *(("rw-register", {}, model, transactions, {}) for model in ISOLATION),
    *(("rw-register", {name: True}, "", transactions, {}) for name in ASSUMED),
    *((name, {"initial": 0}, "", transactions, {"initial": 0}) for name in ("rw-register", "serial", "weak-isolation")),
    ("queue", {}, "", containers, {"wrong": 0.4}),
    ("stack", {}, "", containers, {"add": "push", "take": "pop", "wrong": 0.4}),
]


def assert_confirmed(checker, history, context):
    """Assert that verification leaves the checker's verdict unchanged. Return the number of witnesses."""
    verdict = check_and_verify(checker, history, context)
    assert REJECTED_REASON not in verdict.reason, verdict.reason
    assert verdict == checker.check(history, context) or "the client returned" in repr(verdict)  # true in place of 1
    return len(verdict.anomalies)


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("name", "options", "expected", "make", "shape"), CASES)
def test_true_witnesses_pass_under_every_option(name, options, expected, make, shape):
    checker, context = find("checkers", name)(**options), CheckContext(expected=expected)
    assert sum(assert_confirmed(checker, make(random.Random(seed), 25, **shape), context) for seed in range(100, 120)) > 0


@pytest.mark.costly
@pytest.mark.parametrize("name", special_purpose.CASES)
def test_true_witnesses_of_special_checkers_pass(name):
    made = [special_purpose.case(name).random_history(random.Random(seed)) for seed in range(150)]
    assert sum(assert_confirmed(special_purpose.case(name).CHECKER(**options), history, context) for history, context, options in made) > 0


def plant(monkeypatch, name, invalid):
    """Make a checker claim, of any history, what it finds in an invalid one."""
    cls = find("checkers", name)
    verdict = cls().check(invalid, CheckContext())
    assert verdict.valid is False
    monkeypatch.setattr(cls, "check", lambda self, history, context: verdict)


@pytest.mark.parametrize(
    ("name", "model", "make", "shape"),
    [
        ("linearizable-register", "register", registers, {}),
        ("list-append", "list-append", transactions, {"lists": True}),
        ("rw-register", "rw-register", transactions, {}),
        ("set-full", "set", sets, {}),
        ("queue", "queue", containers, {}),
    ],
)
def test_a_false_witness_gives_unknown_and_is_not_shown(monkeypatch, name, model, make, shape):
    plant(monkeypatch, name, make(random.Random(1), 60, wrong=0.5, **shape))
    results = splitbrain.check(make(random.Random(1), 60, wrong=0.0, **shape).ops, as_=model).results
    assert (results.valid, results.exit_code, results.anomalies, results.counts) == ("unknown", 2, [], {})
    assert REJECTED_REASON in results.reason and "a bug in Splitbrain" in results.reason


@pytest.mark.parametrize("name", special_purpose.CASES)
def test_special_checkers_witnesses_are_rejected_on_a_history_without_their_ops(monkeypatch, name):
    case = special_purpose.case(name)
    made = (case.random_history(random.Random(seed)) for seed in range(500))
    history, context, options = next(one for one in made if case.CHECKER(**one[2]).check(*one[:2]).valid is False)
    verdict = case.CHECKER(**options).check(history, context)
    monkeypatch.setattr(case.CHECKER, "check", lambda *_: verdict)
    assert REJECTED_REASON in check_and_verify(case.CHECKER(**options), History([]), context).reason


def test_an_omitted_write_refutes_a_witness_whose_quoted_ops_are_all_there(monkeypatch):
    def history(written):
        steps = [("invoke", [["w", 1, written]]), ("ok", [["w", 1, written]]), ("invoke", [["r", 1, None]]), ("ok", [["r", 1, 7]])]
        return History([Op(index, index, 0, type_, "txn", value) for index, (type_, value) in enumerate(steps)])

    plant(monkeypatch, "rw-register", history(6))
    assert REJECTED_REASON in check_and_verify(find("checkers", "rw-register")(), history(7), CheckContext()).reason


def write(path, history):
    path.write_bytes(b"".join(msgspec.json.encode(op) + b"\n" for op in history.ops))
    return path


LARGE = {
    "linearizable-register": lambda wrong: registers(random.Random(2), 12_000, wrong=wrong),
    "queue": lambda wrong: containers(random.Random(2), 12_000, wrong=wrong, crash=0),
    "list-append": lambda wrong: histories_list_append.valid_history(6000, 2, stale=wrong),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", LARGE)
def test_a_large_history_is_verified_without_decoding_it(tmp_path, monkeypatch, name):
    history = read_history(write(tmp_path / "invalid.jsonl", LARGE[name](0.003)))
    verdict = check_and_verify(find("checkers", name)(), history, CheckContext())
    assert verdict.valid is False and not any(UNVERIFIED in anomaly.message for anomaly in verdict.anomalies)
    assert history.ops.all is None
    plant(monkeypatch, name, history)
    valid = read_history(write(tmp_path / "valid.jsonl", LARGE[name](0.0)))
    assert REJECTED_REASON in check_and_verify(find("checkers", name)(), valid, CheckContext()).reason


@pytest.mark.slow
def test_large_sessions_are_verified_without_decoding_them(tmp_path):
    made = histories_sessions.valid(8000, 1)
    for number, name in enumerate(histories_sessions.PLANTS):
        made = histories_sessions.plant(made, name, seed=number, keys=10**6 + 10 * number)
    (tmp_path / "sessions.txt").write_bytes(histories_sessions.as_plume(made))
    history, checker = read_history(tmp_path / "sessions.txt"), find("checkers", "weak-isolation")()
    verdict = checker.check(history, CheckContext())
    history = read_history(tmp_path / "sessions.txt")
    assert verdict.valid is False and verify.verify_verdict(checker, history, verdict) is verdict
    assert history.ops.all is None


@pytest.mark.slow
def test_a_long_runs_set_is_verified_without_decoding_it(tmp_path, monkeypatch):
    monkeypatch.setattr("splitbrain.harness.history.formats.jsonl.MIN_LONG_RUN_BYTES", 1)
    added = [(type_, "add", number) for number in range(20_000) for type_ in ("invoke", "ok")]
    reads = [step for first in (3, 2) for step in (("invoke", "read", None), ("ok", "read", list(range(first, 20_000))))]
    path = write(tmp_path / "history.jsonl", History([Op(at, at, 0, *step, node="n1") for at, step in enumerate(added + reads)]))
    path.write_bytes(b'{"splitbrain":1,"run":"r","workload":"set"}\n' + path.read_bytes())
    history, checker = read_history(path), find("checkers", "set-full")()
    checker.warm(history)
    assert check_and_verify(checker, history, CheckContext()).counts == {"lost-write": 2, "stale-read": 1}
    assert history.ops.all is None


@pytest.mark.slow
def test_a_failed_writer_is_still_named_in_large_sessions(tmp_path):
    lines = [f"w({key},1,1,{key})" for key in range(1, 20_000)]
    (tmp_path / "sessions.txt").write_text("\n".join([*lines, "w(2,7,1,-1)", "r(2,7,2,20000)\n"]))
    (anomaly,) = splitbrain.check(tmp_path / "sessions.txt", consistency="read-committed").results.anomalies
    assert anomaly.type == "G1a" and anomaly.failed


REJECTING = """
import splitbrain.checkers.linearizable.verifier as witness
witness.verify_witness = lambda history, anomaly: False
"""


@pytest.mark.slow
@pytest.mark.parametrize("words", [["check"], ["explain"], ["explain", "--minimize"]])
def test_no_command_shows_a_rejected_witness(tmp_path, words):
    (tmp_path / "sitecustomize.py").write_text(REJECTING)
    path = write(tmp_path / "stale.jsonl", registers(random.Random(1), 30, wrong=0.5))
    done = runs.splitbrain(*words, path, env={"PYTHONPATH": str(tmp_path)})
    assert done.returncode == 2 and REJECTED_REASON in " ".join((done.stdout + done.stderr).split()) and "INVALID" not in done.stdout


USER_CHECKER = """
import splitbrain as sb

class Odd(sb.Invariant):
    name, anomalies = "odd", {"odd-read": ()}

    def broken(self, acts, context):
        yield sb.Anomaly("odd-read", "it read an odd number", [1], witness={"at": 1})

def verify_witness(history, anomaly):
    return history.ops[anomaly.witness["at"]].value % 2 == 1
"""


@pytest.mark.costly
@pytest.mark.parametrize(("value", "code"), [(3, 1), (4, 2)])
def test_a_users_checker_may_have_a_verifier(tmp_path, value, code):
    (tmp_path / "odd.py").write_text(USER_CHECKER)
    path = write(tmp_path / "h.jsonl", History([Op(0, 0, 0, "invoke", "read"), Op(1, 1, 0, "ok", "read", value)]))
    done = runs.splitbrain("check", path, "--as", f"{tmp_path}/odd.py:Odd", "--json")
    assert done.returncode == code
    assert ("a bug in that checker" in json.loads(done.stdout).get("reason", "")) is (code == 2)


def never_ending(history, anomaly):
    while True:
        pass


def giving_up(history, anomaly):
    raise TooManyOrders


@pytest.mark.parametrize("verifier", [never_ending, giving_up])
def test_undecidable_witness_is_marked_unverified(monkeypatch, verifier):
    monkeypatch.setattr(verify, "LIMIT_S", 0.05)
    monkeypatch.setattr("splitbrain.checkers.linearizable.verifier.verify_witness", verifier)
    verdict = check_and_verify(find("checkers", "linearizable-register")(), registers(random.Random(1), 30, wrong=0.5), CheckContext())
    assert verdict.valid is False and all(anomaly.message.endswith(UNVERIFIED) for anomaly in verdict.anomalies)


def test_a_subclass_with_a_check_of_its_own_is_not_held_to_our_verifier():
    class Stricter(find("checkers", "linearizable-register")):
        def check(self, history, context):
            return Verdict(False, anomalies=[Anomaly("too-slow", "a read took a second", [0])])

    assert check_and_verify(Stricter(), registers(random.Random(1), 10), CheckContext()).valid is False
