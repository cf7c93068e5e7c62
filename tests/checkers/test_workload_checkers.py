"""Tests of the unique-ids, counter, bank, queue, G2, causal-reverse and long-fork checkers on hand-written histories."""

import json

import pytest

from splitbrain.checkers.acts import acts_by_key, list_acts
from splitbrain.checkers.bank import Bank
from splitbrain.checkers.causal_reverse import CausalReverse
from splitbrain.checkers.counter import Counter
from splitbrain.checkers.findings import Findings
from splitbrain.checkers.long_fork import LongFork
from splitbrain.checkers.predicate_g2 import PredicateG2
from splitbrain.checkers.total_queue import TotalQueue
from splitbrain.checkers.unique_ids import UniqueIds
from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.core.errors import HistoryError, UsageError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History
from tests.checkers.history_lines import check_lines, done, history, list_messages, put

# unique ids


def test_duplicate_id_names_both_ops():
    verdict = check_lines(UniqueIds(), [*done("0@n1", "generate", 7), *done("1@n2", "generate", 8), *done("1@n2", "generate", 7)])
    assert (verdict.valid, verdict.counts) == (False, {"duplicate-id": 1})
    assert list_messages(verdict) == ["the id 7 was returned 2 times: by #0 on n1 (process 0) and #4 on n2 (process 1)"]
    assert verdict.facts == {"attempted": 3, "acknowledged": 3, "duplicated": {"7": 2}, "range": [7, 8]}


def test_ids_are_compared_by_type_and_belong_to_their_key():
    same = [*done(0, "generate", 1), *done(0, "generate", "true"), *done(0, "generate", '"1"'), *done(0, "generate", "1.0")]
    assert check_lines(UniqueIds(), same).valid is True
    keyed = '{"key":"%s","value":%s}'
    asked = [keyed % (key, "null") for key in "ab"]
    assert (
        check_lines(UniqueIds(), [*done(0, "generate", keyed % ("a", 1), asked[0]), *done(0, "generate", keyed % ("b", 1), asked[1])]).valid
        is True
    )


def test_no_id_is_unknown_and_another_op_is_refused():
    assert check_lines(UniqueIds(), ["0 invoke generate", "0 info generate"]).valid == "unknown"
    with pytest.raises(HistoryError, match="op 1: 'read' is not `generate`"):
        check_lines(UniqueIds(), done(0, "read"))


def test_all_findings_are_counted_and_eight_of_a_type_are_shown():
    verdict = check_lines(UniqueIds(), [line for n in range(11) for _ in range(2) for line in done(0, "generate", n)])
    assert (verdict.counts, len(verdict.anomalies)) == ({"duplicate-id": 11}, 8)
    assert list_messages(verdict)[0].startswith("the id 0 was")


def test_findings_that_are_not_shown_are_not_explained():
    findings, explained = Findings("", ["lost"]), []

    def explain():
        explained.append(Anomaly("lost", "it is lost"))
        return explained[-1]

    for _ in range(11):
        findings.add("lost", (), explain)
    assert len(explained) == 8


def test_only_ok_ops_have_a_result():
    asked = '{"key":1,"value":null}'
    keyed = [f"0 invoke read {asked}", '0 fail read {"key":1,"value":5}', f"1 invoke read {asked}", '2 invoke read {"key":2}']
    seen = acts_by_key(history(*keyed, '1 info read {"key":1,"value":6}', "2 ok read 4"))
    assert {key: [(act.given, act.outcome) for act in of] for key, of in seen.items()} == {
        1: [(None, "fail"), (None, "info")],
        2: [(4, "ok")],
    }
    assert [act.ops for act in list_acts(history(*keyed))] == [[0, 1], [2], [3]]


def test_tuple_values_are_split_by_key():
    keyed = [*put(0, "add", "[7,3]"), *done(1, "read", "[7,3]", "[7,null]"), *put(0, "add", "[8,1]"), *done(1, "read", "[8,5]", "[8,null]")]
    verdict = check_lines(Counter(), keyed)
    assert (verdict.counts, verdict.anomalies[0].key) == ({"impossible-value": 1}, 8)
    with pytest.raises(HistoryError, match=r"op 2: '4' is not \[key, value\]"):
        check_lines(Counter(), [*keyed[2:4], *put(0, "add", 4)])


# counter


def test_read_out_of_bounds_is_reported_with_the_bound():
    verdict = check_lines(Counter(), [*put(0, "add", 5), *done(1, "read", 3), *put(0, "add", 5), *done(1, "read", 10)])
    assert list_messages(verdict) == ["read #2 returned 3, but the counter must have been at least 5 by then"]
    assert (verdict.counts, verdict.not_models, verdict.facts["furthest"]) == ({"counter-out-of-bounds": 1}, ["linearizable"], 2)
    assert check_lines(Counter(), [*put(0, "add", 5), *done(1, "read", 0)], expected="sequential").valid is True


def test_an_add_of_unknown_outcome_may_happen_late_and_a_failed_one_never_did():
    late = ["0 invoke add 2", "0 info add 2", *done(1, "read", 0), *done(1, "read", 2)]
    assert check_lines(Counter(), late).valid is True
    verdict = check_lines(Counter(), ["0 invoke add 2", "0 fail add 2", *done(1, "read", 2)])
    assert verdict.counts == {"impossible-value": 1}
    assert "the counter can have been at most 0 at any time" in list_messages(verdict)[0]
    assert check_lines(Counter(), ["0 invoke add 2", "0 fail add 2", *done(1, "read", 2)], expected="sequential").valid is False


def test_a_decrement_lowers_the_lower_bound_as_soon_as_it_may_have_happened():
    during = ["0 invoke read", *put(1, "add", -1), "0 ok read -1"]
    assert check_lines(Counter(), during).valid is True
    before = [*put(1, "add", 3), *put(1, "add", -1), *done(0, "read", 3)]
    assert list_messages(check_lines(Counter(), before)) == ["read #4 returned 3, but the counter can have been at most 2 by then"]


def test_decreasing_reads_are_detected_even_within_bounds():
    lines = ["0 invoke add 1", *done(1, "read", 1), *done(2, "read", 0)]
    verdict = check_lines(Counter(), lines)
    assert list_messages(verdict) == [
        "read #3 returned 0, but read #1, which completed before it began, returned 1; the counter is never decremented"
    ]
    assert verdict.counts == {"counter-went-back": 1}
    between = ["0 invoke add 1", "1 invoke add 1", *done(2, "read", 1), *put(3, "add", 5), *done(2, "read", 5)]
    assert "returned 1, and 5 more was certainly added between them" in list_messages(check_lines(Counter(), between))[0]


def test_a_process_that_contradicts_itself_breaks_weaker_models_of_a_counter_too():
    def valid(lines, *models):
        return [check_lines(Counter(), lines, expected=model).valid for model in models]

    own = [*put(0, "add", 1), *done(0, "read", 0)]
    assert valid(own, "sequential", "PRAM", "read-your-writes", "monotonic-reads", "serializable") == [False, False, False, True, True]
    assert "given its own earlier operations, process 0 must read at least 1" in list_messages(check_lines(Counter(), own))[0]
    others = [*put(1, "add", 1), *done(0, "read", 0)]
    assert valid(others, "linearizable", "sequential") == [False, True]
    back = [*put(1, "add", 1), *done(0, "read", 1), *done(0, "read", 0)]
    assert valid(back, "sequential", "monotonic-reads", "read-your-writes") == [False, False, True]
    future = [*done(0, "read", 2), *put(0, "add", 2)]
    assert valid(future, "sequential", "PRAM", "monotonic-reads") == [False, False, True]
    between = ["1 invoke add 1", *put(0, "add", 2), *done(0, "read", 3), *put(0, "add", 2), *done(0, "read", 4)]
    assert valid(between, "PRAM", "monotonic-reads", "read-your-writes") == [False, True, True]


def test_adds_alone_are_unknown_in_a_file_and_in_a_run():
    assert check_lines(Counter(), put(0, "add", 1)).valid == "unknown"
    assert check_lines(Counter(), put(0, "add", 1)).reason == "no read succeeded, so nothing was observed"
    assert check_lines(Counter(), put(0, "add", 1), is_run=True).valid == "unknown"
    assert check_lines(Counter(), []).valid == "unknown"


@pytest.mark.parametrize(("lines", "error"), [
    (put(0, "add", '"1"'), "op 1: add has '1' instead of a whole number"),
    (put(0, "add", "true"), "op 1: add has 'True'"),
    (done(0, "read", '"many"'), "op 1: read has 'many'"),
    (put(0, "cas", 1), "op 1: 'cas' is neither"),
])  # fmt: skip
def test_malformed_counter_ops_are_rejected(lines, error):
    with pytest.raises(HistoryError, match=error):
        check_lines(Counter(), lines)


# bank


def balances(**accounts):
    return json.dumps(accounts).replace(" ", "")


def test_bank_reports_the_first_rule_that_a_read_violates():
    options = {"total": 20, "accounts": ["a", "b"]}
    cases = {
        balances(a=10, b=9, c=None): "returned a balance for c, which the bank does not have",
        balances(a=10, b=None): "returned no balance for b",
        balances(a=10, b=9): "returned balances that sum to 19, but the total must be 20",
        balances(a=21, b=-1): "returned a negative balance: b: -1",
    }
    for read, words in cases.items():
        assert list_messages(check_lines(Bank(**options), done("0@n1", "read", read))) == [f"read #0 on n1 {words}"]
    assert check_lines(Bank(**options, negative=True), done(0, "read", balances(a=21, b=-1))).valid is True
    assert check_lines(Bank(total=20), done(0, "read", balances(a=10, b=10, c=0))).valid is True


def test_without_a_total_reads_are_compared_with_the_first():
    verdict = check_lines(Bank(), [*done(0, "read", balances(a=10, b=10)), *done(1, "read", balances(a=10, b=11))])
    assert list_messages(verdict) == [
        "read #2 returned balances that sum to 21, but those of read #0 sum to 20, and transfers never change the total"
    ]
    assert verdict.not_models == ["consistent-view", "parallel-snapshot-isolation", "repeatable-read"]
    assert (
        check_lines(Bank(), done(0, "read", balances(a=10))).reason
        == "no total was given: reads were compared with the total of the first read, 10"
    )


def test_repeatable_read_allows_a_wrong_total_where_accounts_come_and_go():
    """An account that appears is a phantom, which repeatable read allows; one that was there all the time is not."""
    first = done(0, "read", balances(a=10, b=10))
    for second, valid in ((balances(a=10, b=5), False), (balances(a=10), True)):
        assert check_lines(Bank(), [*first, *done(1, "read", second)], expected="repeatable-read").valid is valid


def test_read_committed_allows_a_wrong_total_but_not_an_unknown_account():
    wrong = done(0, "read", balances(a=1))
    assert check_lines(Bank(total=2), wrong, expected="read-committed").valid is True
    assert check_lines(Bank(total=2), wrong, expected="snapshot-isolation").valid is False
    assert check_lines(Bank(total=1, accounts=["b"]), wrong, expected="read-committed").valid is False


def test_bank_facts_name_the_first_worst_and_last_read():
    reads = [line for total in (9, 4, 10, 8) for line in done(0, "read", balances(a=total))]
    facts = check_lines(Bank(total=10), reads).facts
    assert facts["wrong-total"] == {"count": 3, "first": 1, "worst": 3, "last": 7}
    assert (facts["lowest_total"], facts["highest_total"], facts["reads"]) == (4, 10, 4)


def test_a_linearizable_bank_or_table_is_one_object():
    """Each op acts on the whole object, so linearizable forbids whatever strict serializability forbids."""
    assert check_lines(Bank(total=2), done(0, "read", balances(a=1)), expected="linearizable").valid is False
    later_alone = [*put(0, "write", 1), *put(1, "write", 2), *done(2, "read", "[2]")]
    assert check_lines(CausalReverse(), later_alone, expected="linearizable").valid is False
    assert check_lines(CausalReverse(), later_alone, expected="sequential").valid is True


def test_bank_with_only_zero_balances_is_unknown():
    """A run's accounts start at 0, so reads that never see a transfer also have the right total."""
    lines = [*put(0, "transfer", '{"from":"a","to":"b","amount":3}'), *done(1, "read", balances(a=0, b=0))]
    assert check_lines(Bank(total=0, negative=True), lines).valid == "unknown"
    moved = [*lines, *done(1, "read", balances(a=-3, b=3))]
    assert check_lines(Bank(total=0, negative=True), moved).valid is True
    assert check_lines(Bank(), moved).valid is True  # the same in a file that says nothing of debts


def test_no_other_total_is_suggested_when_accounts_are_given():
    lines = [line for a in (0, 3, 3, 3) for line in done(0, "read", balances(a=a, b=0))]
    for accounts, says in ((["a", "b"], []), (None, ["assumes a total of 0; if it is 3: -o total=3"])):
        bank = Bank(total=0, accounts=accounts, negative=True)
        assert [one.says for one in bank.otherwise(history(), check_lines(bank, lines))] == says


def test_bank_rejects_malformed_ops_and_options():
    assert check_lines(Bank(), ["0 invoke read", "0 fail read"]).valid == "unknown"
    with pytest.raises(HistoryError, match="not a map from account to balance"):
        check_lines(Bank(), done(0, "read", "[1]"))
    with pytest.raises(HistoryError, match="the balance of a is '1', not a whole number"):
        check_lines(Bank(), done(0, "read", balances(a="1")))
    with pytest.raises(HistoryError, match="'write' is neither"):
        check_lines(Bank(), put(0, "write", 1))
    for options in ({"total": "100"}, {"accounts": "a"}, {"negative": "yes"}):
        with pytest.raises(UsageError):
            Bank(**options)


# total queue


def test_element_is_lost_once_the_queue_was_found_empty():
    lines = [*put(0, "enqueue", 1), *put(0, "enqueue", 2), *done(1, "dequeue", 1), *done("1@n3", "drain", "[]")]
    verdict = check_lines(TotalQueue(), lines)
    assert list_messages(verdict) == [
        "2 (#2, acknowledged at #3) had been enqueued, but neither drain #6 on n3, which began later and found the queue empty, "
        "nor any other operation returned it"
    ]
    assert verdict.facts == {
        "attempted": 2, "acknowledged": 2, "dequeued": 1, "lost": 1, "unexpected": 0, "duplicated": 0, "recovered": 0
    }  # fmt: skip
    assert check_lines(TotalQueue(), [*put(0, "enqueue", 1), *done(1, "dequeue", "null")], expected="sequential").valid is False
    inside = check_lines(TotalQueue(), [*put(0, "enqueue", 1), *put(0, "enqueue", 2), *done(1, "dequeue", 1)])
    assert (inside.valid, "a final drain is missing" in inside.reason) == ("unknown", True)
    late = ["1 invoke drain", *put(0, "enqueue", 1), "1 ok drain []"]
    assert check_lines(TotalQueue(), late).valid == "unknown"


def test_a_crashed_dequeue_excuses_one_element_and_a_crashed_drain_all():
    two = [*put(0, "enqueue", 1), *put(0, "enqueue", 2)]
    crashed = ["5 invoke dequeue", "5 info dequeue"]
    assert check_lines(TotalQueue(), [*put(0, "enqueue", 1), *crashed, *done(1, "drain", "[]")]).valid == "unknown"
    verdict = check_lines(TotalQueue(), [*two, *crashed, *done(1, "drain", "[]")])
    assert verdict.counts == {"lost-write": 1}
    assert (
        "nor any other operation returned them; 1 dequeue with unknown outcome may have taken 1 of these 2, which leaves at least 1 lost"
        in list_messages(verdict)[0]
    )
    drained = check_lines(TotalQueue(), [*two, "5 invoke drain", *done(1, "drain", "[]")])
    assert (drained.valid, "drain #4, whose outcome is unknown, may have taken them" in drained.reason) == ("unknown", True)
    assert check_lines(TotalQueue(), [*two, "5 invoke drain", "5 fail drain", *done(1, "drain", "[]")]).valid is False


def test_phantoms_always_violate_and_duplicates_only_under_exactly_once():
    phantom = check_lines(TotalQueue(), [*done(0, "dequeue", 9), *put(1, "enqueue", 9), *done(0, "drain", "[9]")])
    assert list_messages(phantom) == ["dequeue #0 returned 9, but its first enqueue began later (#2)"]
    failed = check_lines(TotalQueue(), ["0 invoke enqueue 1", "0 fail enqueue 1", *done(0, "dequeue", 1)])
    assert list_messages(failed) == ["dequeue #2 returned 1, but no enqueue of it can have taken effect"]
    twice = [*put(0, "enqueue", 1), *done(0, "dequeue", 1), *done(1, "drain", "[1]")]
    allowed = check_lines(TotalQueue(), twice)
    assert (allowed.valid, allowed.counts, allowed.not_models) == (True, {"duplicate-element": 1}, [])
    verdict = check_lines(TotalQueue("exactly-once"), twice)
    assert list_messages(verdict) == [
        "by #5, 1 had been enqueued at most once, but dequeued twice, most recently by dequeue #2 and drain #4"
    ]
    assert verdict.valid is False


def test_a_delivery_may_come_again_until_its_acknowledgement_has_succeeded():
    lost = [*put(0, "enqueue", 1), *done(1, "dequeue", 1), "1 invoke ack 1", "1 info ack 1", *done(2, "dequeue", 1), *put(2, "ack", 1)]
    assert check_lines(TotalQueue("exactly-once"), [*lost, *done(3, "drain", "[]")]).valid is True
    verdict = check_lines(TotalQueue("exactly-once"), [*lost, *done(3, "drain", "[1]")])
    assert (verdict.valid, verdict.counts) == (False, {"duplicate-element": 1})
    assert "most recently by dequeue #6 and drain #10" in list_messages(verdict)[0]


def test_later_enqueue_does_not_explain_an_earlier_duplicate():
    lines = [*put(0, "enqueue", 1), *done(1, "dequeue", 1), *done(2, "dequeue", 1), *put(0, "enqueue", 1), *done(1, "drain", "[]")]
    verdict = check_lines(TotalQueue("exactly-once"), lines)
    assert (verdict.valid, verdict.counts) == (False, {"lost-write": 1, "duplicate-element": 1})
    assert "by #5, 1 had been enqueued at most once, but dequeued twice, most recently by dequeue #2 and dequeue #4" in list_messages(
        verdict
    )
    assert check_lines(TotalQueue(), lines).counts == {"lost-write": 1, "duplicate-element": 1}
    open_ = ["2 invoke dequeue", *put(0, "enqueue", 1), *done(1, "dequeue", 1), *put(0, "enqueue", 1), "2 ok dequeue 1"]
    assert check_lines(TotalQueue("exactly-once"), [*open_, *done(1, "drain", "[]")]).valid is True


def test_an_element_whose_enqueue_crashed_is_recovered_when_it_comes_out():
    lines = ["0 invoke enqueue 1", "0 info enqueue 1", *done(1, "dequeue", 1), *done(1, "drain", "[]")]
    assert check_lines(TotalQueue(), lines).facts["recovered"] == 1
    assert check_lines(TotalQueue(), lines).valid is True
    assert check_lines(TotalQueue(), done(1, "drain", "[]")).valid == "unknown"


def test_queue_rejects_malformed_ops_and_options():
    with pytest.raises(HistoryError, match="is not enqueue, dequeue or drain"):
        check_lines(TotalQueue(), done(0, "peek"))
    with pytest.raises(HistoryError, match="a drain returned '1'"):
        check_lines(TotalQueue(), done(0, "drain", 1))
    with pytest.raises(UsageError, match=r"at-least-once\|exactly-once"):
        TotalQueue("twice")


# predicate G2


def test_two_inserts_of_one_key_are_g2_and_their_order_rules_out_more():
    insert = ["[7,[1,null]]", "[7,[null,2]]"]
    both = check_lines(PredicateG2(), [f"0 invoke insert {insert[0]}", f"1 invoke insert {insert[1]}", f"0 ok insert {insert[0]}",
                                 f"1 ok insert {insert[1]}"])  # fmt: skip
    assert list_messages(both) == ["7: insert #0 (process 0) and insert #1 (process 1) both found the key free and both succeeded: "
                          "each must have read before the other wrote"]  # fmt: skip
    assert (both.counts, both.not_models) == ({"G2": 1}, ["serializable"])
    ordered = check_lines(PredicateG2(), [*put(0, "insert", insert[0]), *put(1, "insert", insert[1])])
    assert (ordered.anomalies[0].kind, "strong-snapshot-isolation" in ordered.not_models) == ("realtime", True)
    own = check_lines(PredicateG2(), [*put(0, "insert", insert[0]), *put(0, "insert", insert[1])])
    assert (own.anomalies[0].kind, "strong-session-snapshot-isolation" in own.not_models) == ("process", True)
    concurrent = [f"{p} invoke insert {insert[p]}" for p in (0, 1)] + [f"{p} ok insert {insert[p]}" for p in (0, 1)]
    assert check_lines(PredicateG2(), concurrent, expected="snapshot-isolation").valid is True


def test_key_must_be_contested_for_a_valid_verdict():
    assert check_lines(PredicateG2(), put(0, "insert", "[7,[1,null]]")).valid == "unknown"
    gave_up = ["1 invoke insert [7,[null,1]]", "1 fail insert [7,[null,1]]"]
    assert check_lines(PredicateG2(), [*put(0, "insert", "[7,[1,null]]"), *gave_up]).valid is True
    for value, error in (("7", "names no key"), ("[1]", "names no key")):
        with pytest.raises(HistoryError, match=error):
            check_lines(PredicateG2(), put(0, "insert", value))


# causal reverse


def test_read_with_only_the_later_row_is_causal_reverse():
    verdict = check_lines(CausalReverse(), [*put(0, "write", 1), *put(1, "write", 2), *done("2@n1", "read", "[2]")])
    assert list_messages(verdict) == [
        "read #4 on n1 returned 2 (written by #2) but not 1, whose write #0 had completed at #1, before write #2 began"
    ]
    assert (verdict.anomalies[0].kind, verdict.not_models) == ("realtime", ["strong-snapshot-isolation"])
    assert (
        check_lines(CausalReverse(), [*put(0, "write", 1), *put(1, "write", 2), *done(2, "read", "[2]")], expected="serializable").valid
        is True
    )
    own = check_lines(CausalReverse(), [*put(0, "write", 1), *put(0, "write", 2), *done(2, "read", "[2]")])
    assert (own.anomalies[0].kind, own.not_models) == ("process", ["strong-session-snapshot-isolation"])
    overlap = ["0 invoke write 1", *put(1, "write", 2), "0 ok write 1", *done(2, "read", "[2]")]
    assert check_lines(CausalReverse(), overlap).valid is True


def test_row_without_an_insert_is_a_phantom():
    assert list_messages(check_lines(CausalReverse(), done(0, "read", "[5]"))) == [
        "read #0 returned 5, but no write of it can have taken effect"
    ]
    early = [*done(0, "read", "[5]"), *put(0, "write", 5)]
    assert list_messages(check_lines(CausalReverse(), early)) == ["read #0 returned 5, but its first write began later (#2)"]
    assert check_lines(CausalReverse(), done(0, "read", "null")).valid == "unknown"
    with pytest.raises(HistoryError, match="a read returned '5'"):
        check_lines(CausalReverse(), done(0, "read", 5))
    with pytest.raises(HistoryError, match="'cas' is neither"):
        check_lines(CausalReverse(), put(0, "cas", 5))


# long fork


def fork_read(process, a, b):
    return done(process, "txn", f'[["r","a",{a}],["r","b",{b}]]', '[["r","a",null],["r","b",null]]')


def test_opposite_orders_of_two_writes_are_a_long_fork():
    writes = [*put(0, "txn", '[["w","a",1]]'), *put(1, "txn", '[["w","b",1]]')]
    forked = [*writes, *fork_read(2, 1, "null"), *fork_read(3, "null", 1)]
    verdict = check_lines(LongFork(), [*forked, *fork_read(3, 1, 1), *fork_read(4, "null", "null")])
    assert list_messages(verdict) == [
        "read #4 sees a written and b not; read #6 sees b written and a not: no single order of the two writes explains both"
    ]
    assert (verdict.counts, verdict.not_models) == ({"long-fork": 1}, ["prefix", "repeatable-read"])
    assert verdict.facts == {"reads": 4, "groups": 1, "early": 1, "late": 1, "unknown": 0}
    psi = check_lines(LongFork(), forked, expected="parallel-snapshot-isolation")
    assert (psi.valid, psi.reason) == (True, "parallel-snapshot-isolation allows what was found: long-fork ×1")
    assert check_lines(LongFork(), [*writes, *fork_read(2, 1, "null"), *fork_read(3, 1, 1)]).valid is True


def test_long_fork_handles_rewritten_keys_and_unwritten_values():
    twice = [*put(0, "txn", '[["w","a",1]]'), *put(1, "txn", '[["w","a",1]]'), *fork_read(2, 1, "null")]
    assert check_lines(LongFork(), twice).reason == "a is written twice (#0, #2): seeing it proves no order"
    assert list_messages(check_lines(LongFork(), fork_read(2, 1, "null"))) == ["read #0 found 1 in a, but that was never written"]
    failed = ['0 invoke txn [["w","a",1]]', '0 fail txn [["w","a",1]]', *fork_read(2, 1, "null")]
    assert list_messages(check_lines(LongFork(), failed)) == ["read #2 found 1 in a, but the write of that (#0) failed"]
    assert check_lines(LongFork(), [*put(0, "txn", '[["w","a",1]]')]).reason == "no read of a group succeeded"
    assert check_lines(LongFork(), fork_read(0, "null", "null")).reason == "no read saw a write, so nothing was observed"


def test_malformed_long_fork_history_is_rejected():
    with pytest.raises(HistoryError, match="op 0: the transaction reads and writes"):
        check_lines(LongFork(), put(0, "txn", '[["w","a",1],["r","a",1]]'))
    with pytest.raises(HistoryError, match="op 0: the transaction reads 2 keys; a group has 3"):
        check_lines(LongFork(3), fork_read(0, 1, 1))
    with pytest.raises(HistoryError, match="op 2: the transaction reads 1 keys; a group has 2"):
        check_lines(LongFork(), [*fork_read(0, 1, 1), *put(0, "txn", '[["r","a",1]]')])
    with pytest.raises(HistoryError, match="op 0: the transaction reads 3 keys; a group has 2"):
        check_lines(LongFork(2), put(0, "txn", '[["r","a",1],["r","b",1],["r","a",1]]'))
    with pytest.raises(UsageError):
        LongFork(0)


def test_counter_read_is_compared_with_the_highest_earlier_read_of_its_process():
    seen = [line for value in (5, 3, 4) for line in done(1, "read", value)]
    given = history(*put(0, "add", 5), *seen)
    back = [anomaly for anomaly in Counter().check(given, CheckContext()).anomalies if anomaly.type == "counter-went-back"]
    assert [(anomaly.witness["earlier"], anomaly.witness["later"]) for anomaly in back] == [(2, 4), (2, 6)]
    assert all(anomaly.rules_out == ["monotonic-reads"] for anomaly in back)


def test_counter_read_must_include_own_adds_since_the_last_read():
    seen = [*done(1, "read", 0), *put(0, "add", 5), *done(1, "read", 5), *put(1, "add", 1), *done(1, "read", 5)]
    back = [anomaly for anomaly in Counter().check(history(*seen), CheckContext()).anomalies if anomaly.type == "counter-went-back"]
    assert [anomaly.rules_out for anomaly in back] == [["PRAM"]]


def test_of_many_inserts_the_two_that_rule_out_the_most_are_quoted():
    insert = ["[7,[1,null]]", "[7,[null,2]]", "[7,[3,null]]"]
    lines = [f"0 invoke insert {insert[0]}", *put(1, "insert", insert[1]), *put(2, "insert", insert[2]), f"0 ok insert {insert[0]}"]
    (found,) = check_lines(PredicateG2(), lines).anomalies
    assert (found.kind, "insert #1 (process 1) and insert #3 (process 2)" in found.message) == ("realtime", True)
    ops = history(*lines)
    ops.header["order"] = "session"  # positions of different processes say nothing then
    assert check_lines(PredicateG2(), ops).anomalies[0].kind == "concurrent"


def test_dequeue_before_a_crashed_enqueue_is_a_phantom():
    crashed = ["1 invoke enqueue 9", "1 info enqueue 9"]
    drained = done(2, "drain", "[]")
    before = check_lines(TotalQueue(), [*done(0, "dequeue", 9), *crashed, *drained])
    assert (before.counts, before.facts["recovered"]) == ({"phantom-element": 1}, 0)
    assert check_lines(TotalQueue(), [*crashed, *done(0, "dequeue", 9), *drained]).facts["recovered"] == 1


def test_a_final_read_that_lacks_increments_is_wrong_under_every_model_of_a_counter():
    ops = []
    calls = [("add", 3, 3, "n1"), ("read", None, 0, "n2"), ("read", None, 3, "n1"), ("read", None, 0, "n2")]
    for call, (f, value, given, node) in enumerate(calls):
        for type_, shown in (("invoke", value), ("ok", given)):
            ops.append(Op(len(ops), len(ops), call, type_, f, shown, node=node))
    late = [Phase("fault", 0, 5), Phase("final", 4, 9)]
    early = [Phase("fault", 0, 8), Phase("final", 8, 9)]
    for phases, valid in ((late, False), (early, True)):
        verdict = Counter().check(History(ops), CheckContext(expected="eventual-consistency", phases=phases, nodes=["n1", "n2"]))
        assert verdict.valid is valid
    verdict = Counter().check(History(ops), CheckContext(expected="eventual-consistency", phases=late, nodes=["n1", "n2"]))
    assert [anomaly.witness["read"] for anomaly in verdict.anomalies] == [6, 2]  # what breaks the model comes first
