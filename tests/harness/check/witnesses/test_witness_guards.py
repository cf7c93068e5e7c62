"""An invalid verdict stands only if its witnesses are confirmed, and the records of a verdict count and say what they document."""

import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from types import ModuleType, SimpleNamespace

import pytest

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.interface.signature import VALUE, Operation, Signature
from splitbrain.harness.check.witnesses import verify
from splitbrain.harness.check.witnesses.verify import UNVERIFIED, OutOfTime, check_and_verify, verify_verdict
from splitbrain.harness.core.errors import HistoryError, TooManyOrders
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.settings import registry
from splitbrain.harness.core.verdicts.verdict import Anomaly, AtEnd, Downtime, Happened, Reason, Verdict, reconcile_reasons, worst_verdict
from splitbrain.harness.history.history import History

HISTORY = History([Op(0, 0, 0, "invoke", "read", None)])
OUR_BUG = "this is a bug in Splitbrain, not in the tested system; please report it with this history"
BUILTIN = type("Builtin", (), {"__module__": "splitbrain.checkers.made_up", "name": "register", "check": print})


def invalid(*ops, count=1):
    return Verdict(False, anomalies=[Anomaly("stale", "It is stale.", list(ops)) for _ in range(count)], facts={"ops": 1})


@pytest.fixture
def verifier(monkeypatch):
    """The built-in verifier. Each attempt gives the next of `answers` and takes `seconds`, and `limits` has the CPU time that it got."""
    verifier = SimpleNamespace(answers=[], attempts=1, limits=[], seconds=0, now=50, timers={signal.ITIMER_VIRTUAL: 0})

    def attempt():
        verifier.now += verifier.seconds
        verifier.limits.append(verifier.timers[signal.ITIMER_VIRTUAL])
        if isinstance(answer := verifier.answers.pop(0), BaseException):
            raise answer
        return answer

    def prepare(checker, history, anomalies):
        assert isinstance(checker, BUILTIN) and history is HISTORY
        return SimpleNamespace(attempts=lambda anomaly: [attempt] * verifier.attempts if anomaly in anomalies else None)

    monkeypatch.setattr(registry, "find", lambda group, name: {("verifiers", "shipped"): prepare}[group, name])
    monkeypatch.setattr(verify, "time", SimpleNamespace(process_time=lambda: verifier.now))
    monkeypatch.setattr(verify, "signal", SimpleNamespace(**vars(signal) | {"setitimer": verifier.timers.__setitem__}))
    return verifier


def reject(ops="", why=""):
    headline = f"register reported stale{ops}, but the independent verifier rejected its witness{why}"
    return Verdict.unknown("witness-rejected", headline, OUR_BUG, facts={"ops": 1})


UNCHECKED = Verdict(False, anomalies=[Anomaly("stale", f"It is stale.{UNVERIFIED}")], facts={"ops": 1})


@pytest.mark.parametrize(
    ("answers", "verdict"),
    [
        ([], invalid()),
        ([True], invalid()),
        ([False, KeyError(3), True], invalid()),
        ([False], reject()),
        ([False, KeyError(3)], reject(why=" (KeyError: 3)")),
        *(([error], UNCHECKED) for error in (OutOfTime(), RecursionError(), TooManyOrders())),
        ([False, OutOfTime(), True], reject()),
        ([False, MemoryError(), True], reject()),
    ],
)
def test_one_attempt_confirms_a_witness_and_a_rejection_stands_unless_one_does(verifier, answers, verdict):
    verifier.answers, verifier.attempts = list(answers), len(answers)
    assert verify_verdict(BUILTIN(), HISTORY, invalid()) == verdict


def test_a_verifier_without_memory_is_no_confirmation(verifier):
    verifier.answers = [MemoryError()]
    with pytest.raises(MemoryError):
        verify_verdict(BUILTIN(), HISTORY, invalid())


@pytest.mark.parametrize(("count", "more"), [(8, ""), (9, ", …")])
def test_a_rejection_names_the_first_eight_operations(verifier, count, more):
    verifier.answers = [False]
    assert verify_verdict(BUILTIN(), HISTORY, invalid(*range(count))) == reject(f" (ops #0, #1, #2, #3, #4, #5, #6, #7{more})")


@pytest.mark.parametrize(
    ("answers", "attempts", "seconds", "limits"),
    [
        ([OutOfTime()] * 3, 1, 1.1, [2, 0.2, 0.2]),
        ([OutOfTime()] * 3, 1, 1, [2, 2, 2]),
        ([True] * 3, 1, 1.1, [2, 2, 2]),
        ([False, True] * 3, 2, 0, [2, 20] * 3),
    ],
)
def test_a_disputed_witness_gets_more_time_and_those_after_a_hard_one_get_less(verifier, answers, attempts, seconds, limits):
    verifier.answers, verifier.attempts, verifier.seconds = list(answers), attempts, seconds
    handler = signal.getsignal(signal.SIGVTALRM)
    verify_verdict(BUILTIN(), HISTORY, invalid(count=3))
    assert verifier.limits == limits
    assert (verifier.timers, signal.getsignal(signal.SIGVTALRM)) == ({signal.ITIMER_VIRTUAL: 0}, handler)


def test_a_witness_is_verified_without_a_limit_outside_the_main_thread(verifier):
    verifier.answers = [True]
    with ThreadPoolExecutor(1) as pool:
        assert (pool.submit(verify_verdict, BUILTIN(), HISTORY, invalid()).result(), verifier.limits) == (invalid(), [0])


@pytest.mark.parametrize(
    ("has_check", "has_verifier", "detail"),
    [(False, False, OUR_BUG), (False, True, "this is a bug in that checker or in its verify_witness"), (True, False, None)],
)
def test_a_subclass_gets_the_builtin_verifier_unless_it_has_its_own_or_its_own_check(
    verifier, monkeypatch, has_check, has_verifier, detail
):
    monkeypatch.setitem(sys.modules, "users", module := ModuleType("users"))
    if has_verifier:
        module.verify_witness = lambda history, anomaly: (history, anomaly) != (HISTORY, invalid().anomalies[0])
    checker, verifier.answers = type("Own", (BUILTIN,), {"__module__": "users"} | ({"check": print} if has_check else {}))(), [False]
    assert [reason.detail for reason in verify_verdict(checker, HISTORY, invalid()).reasons] == ([detail] if detail else [])


class Register:
    """Finds a read that does not return the written value, and one more anomaly if `is_broken`."""

    signature = Signature({"write": Operation(VALUE), "read": Operation(result=VALUE)})

    def __init__(self, is_broken=False):
        self.is_broken = is_broken

    def check(self, history, context):
        assert isinstance(context, CheckContext)
        return invalid(2) if self.is_broken or history.ops[0].value != history.ops[2].value else Verdict(True, facts={"again": 1})


def read(value, f="read"):
    return History([Op(0, 0, 0, "invoke", "write", 7), Op(1, 1, 1, "invoke", f, None), Op(2, 2, 1, "ok", f, value)])


RETYPED = 'the client returned "7" (a string) in op 2 where 7 (an integer) was written'


def test_a_violation_that_is_only_one_of_types_is_unknown():
    hint = "make the client convert what it reads to the type that it wrote; if it does, the system changed the type"
    expected = Verdict.unknown("changed-type", f"{RETYPED}, and nothing else was found wrong", hint=hint, facts={"again": 1})
    assert check_and_verify(Register(), read("7"), CheckContext()) == expected
    assert check_and_verify(Register(), read("8"), CheckContext()) == invalid(2)


def test_a_violation_that_remains_says_that_types_were_restored():
    (anomaly,) = check_and_verify(Register(is_broken=True), read("7"), CheckContext()).anomalies
    assert anomaly.message == f"It is stale. (Values are shown in their written types: {RETYPED}.)"


@pytest.mark.parametrize("is_run", [False, True])
def test_a_history_that_does_not_fit_is_unknown_and_only_a_file_can_be_renamed(is_run):
    (reason,) = check_and_verify(Register(), read(7, "peek"), CheckContext(is_run=is_run)).reasons
    assert (reason.code, reason.headline) == ("malformed-history", "op 1: this model has no operation 'peek'")
    assert ("--rename" in reason.hint) is not is_run


@pytest.mark.parametrize(
    ("downtime", "text"),
    [
        (Downtime(["n1", "n2"], 1.23, 2.0), "all 2 nodes were down at once from 1.2 s to 2.0 s"),
        (Downtime(["n1", "n2"], 1, None, "serving"), "all 2 nodes that clients talk to were down at once from 1.0 s to the end"),
        (Downtime(["n1"], 1, 2, "role:db", moment=True), "n1, the only db node, was down for a moment between 1.0 s and 2.0 s"),
    ],
)
def test_a_downtime_names_its_group_and_its_times(downtime, text):
    assert downtime.text() == text


def test_something_has_happened_only_with_a_downtime_a_fault_or_a_new_primary():
    assert [bool(Happened(**{field: ["it"]})) for field in ("all_down", "faults", "primaries", "kinds")] == [True, True, True, False]


def test_the_end_of_several_objects_is_added_up():
    end = AtEnd("add")
    assert end.add({1, 2, 3, 4, 5}, {"n1": [1, 2, 3, 9], "n2": [1]}, ["n1", "n2", "n3"]) == {4, 5}
    assert end.add({6, 7, 8}, {"n2": [6], "n4": [6, 7], "": [6, 7]}, ["n1", "n2"]) == {8}
    assert end == AtEnd(
        "add", 8, on_no_node=3, on_some_nodes=3, not_on={"n2": 3}, nodes=["n1", "n2", "n4"], unread=["n1", "n3"], behind=end.behind
    )
    assert set(end.behind) == {"n2"}


def test_a_reason_is_its_headline_detail_and_hint():
    first, second = Reason("a", "it failed", "no disk", "add one"), Reason("b", "it is late")
    verdict = Verdict("unknown", reasons=[first, second])
    assert (verdict.reason, verdict.list_reasons()) == ("it failed: no disk. hint: add one; it is late", [first, second])
    assert Verdict("unknown", "replaced", reasons=[first]).list_reasons() == [Reason("other", "replaced")]
    assert reconcile_reasons("", [first]) == []
    verdict.set_reasons(second.with_detail("by far"))
    assert verdict == Verdict("unknown", "it is late: by far", reasons=[Reason("b", "it is late", "by far")])
    assert Verdict.from_error("c", HistoryError("op X. ", "left.", "mend it.")) == Verdict.unknown("c", "op X", "left", "mend it")


@pytest.mark.parametrize(
    ("verdicts", "worst"), [([], "unknown"), ([True], True), (["unknown", True], "unknown"), ([True, False, "unknown"], False)]
)
def test_verdicts_combine_to_the_worst(verdicts, worst):
    assert worst_verdict(verdicts) == worst
