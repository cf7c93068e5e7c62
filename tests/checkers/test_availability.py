"""The availability checker, against a brute-force oracle and against simulated systems whose outages are known."""

from random import Random

import msgspec
import pytest

from splitbrain.checkers.availability import Availability
from splitbrain.checkers.availability.checker import find_all_outages
from splitbrain.checkers.availability.outages import Service
from splitbrain.checkers.availability.requests import Requests
from splitbrain.checkers.availability.run import Run
from splitbrain.harness.core.verdicts.fault_costs import FaultCost
from splitbrain.harness.history.arrays.table import parse_table
from splitbrain.harness.history.arrays.txn_columns import parse_txn_columns
from testkit.checkers.histories_availability import ANSWER_NO, HANG, NODES, REFUSE, SimulatedRun, isolate, to_ns
from testkit.checkers.oracle_availability import compare_with_oracle
from testkit.checkers.truth_availability import compare_with_truth


def check(run, max_outage=""):
    history, context = run.finish()
    context.max_outage = max_outage
    verdict = Availability().check(history, context)
    return verdict, msgspec.json.decode(msgspec.json.encode(verdict.facts["costs"]), type=list[FaultCost])


def down(start, end, how=REFUSE, nodes=NODES, only=lambda f, value: True):
    return lambda at, node, f, value: how if start <= at < end and node in nodes and only(f, value) else None


def kill_n1(**options):
    return SimulatedRun(**options).inject("kill", 5, 15, nodes=["n1"])


def near(seconds):
    return pytest.approx(seconds, abs=0.25)


def on_lasting_keys(number):
    return "add", {"key": Random(number).randrange(3), "value": number}


def on_changing_keys(number):
    return "write", {"key": number // 20, "value": number}


def in_transactions(number):
    rng = Random(number)
    return "txn", [rng.choice([["r", key, None], ["append", key, number]]) for key in rng.sample(range(6), 2)]


def on_new_keys(number):
    return "add", {"key": 3 * number + Random(number).randrange(3), "value": number}


def on_topics(number):
    return "send", [["send", Random(number).randrange(3), number]]


def is_on_first_shard(f, value):
    return any(key % 3 == 0 for key in ([mop[1] for mop in value] if isinstance(value, list) else [value["key"]]))


def test_a_seldom_used_key_that_fails_in_two_outages_of_all_keys_has_no_outage_of_its_own():
    def on_rare_key_during_outages(number):
        is_rare = 510 <= number < 530 or 810 <= number < 830
        return "write", {"key": "rare1" if is_rare else "usual", "value": number}

    def count_outages(*events):
        def answer(at, node, f, value):
            return REFUSE if value["key"] == "rare1" else None

        history, context = kill_n1(seconds=20).add_load(answer, 100, make=on_rare_key_during_outages).finish()
        context.events = [*context.events, *events]
        requests = Requests(history, context.read_only)
        outages = find_all_outages(requests, [Service("writes", requests, Run(history, context).observation)])
        return sum(bool(outage.keys) for outage in outages)

    assert count_outages() == 1
    assert count_outages({"event": "sparse-keys", "prefix": "rare"}) == 0


@pytest.mark.costly
def test_it_agrees_with_the_oracle():
    assert sum(map(compare_with_oracle, range(60))) > 60


@pytest.mark.costly
def test_no_verdict_and_no_precision_contradicts_the_truth(sample):
    for seed in range(sample(36, quick=12)):
        comparisons, wrong_verdicts = compare_with_truth(seed)
        assert not wrong_verdicts and all(each.is_covered for each in comparisons), seed
        assert bool(comparisons[0].down_s) == bool(comparisons[0].true_s), seed


def hang_all(fault, operations):
    """Return a run in which n1 serves the last write, and then each node's client hangs in its operation from 5 to 11 s."""
    run = SimulatedRun(14).inject(fault, 5, 11, nodes=NODES).add_load(down(0, 0), is_idle=lambda at: 4.9 < at < 11.1)
    run.add_call(4.95, 4.96, 100, "add", 1, "n1")
    for process, (node, f) in enumerate(zip(NODES, operations), 101):
        run.add_call(5.01, 11.01, process, f, None, node)
    return run


def test_a_negative_answer_just_before_an_outage_does_not_cancel_it():
    run = hang_all("pause", ["add"] * 3)
    run.add_call(4.97, 4.98, 99, "cas", [1, 2], "n2", "fail", "the old value differed")
    verdict, (row,) = check(run, "3s")
    assert (verdict.valid, row.writes.down_s) == (False, near(6))


@pytest.mark.parametrize(
    ("fault", "operations", "precision_s"),
    [("pause", ["read", "add", "add"], 0), ("pause", ["read"] * 3, 0), ("slow", ["read", "add", "add"], 6)],
)
def test_a_hanging_read_hides_no_outage_of_writes_but_only_a_pause_proves_it(fault, operations, precision_s):
    _, (row,) = check(hang_all(fault, operations))
    assert (row.writes.down_s, row.writes.precision_s) == (near(6), near(precision_s))


def test_a_node_cannot_have_served_before_its_pause_ended():
    run = SimulatedRun(14).inject("pause", 5, 10, nodes=["n3"]).add_load(down(5, 11), nodes=["n1", "n2"])
    run.add_call(6, 10, 100, "add", 1, "n3", "info", "timeout")
    run.add_call(10.01, 10.02, 101, "add", 2, "n3")
    assert check(run, "4s")[0].valid is False


@pytest.mark.parametrize(("fault", "lifted_s", "value"), [("partition", 10, isolate("n3")), ("kill", 6, {"nodes": ["n3"]})])
def test_an_isolated_or_starting_node_may_have_served_while_no_client_asked_it(fault, lifted_s, value):
    run = SimulatedRun(14).inject(fault, 5, lifted_s, rejoins={"n3": 10}, **value).add_load(down(5, 11), nodes=["n1", "n2"])
    run.add_call(6, 10, 100, "add", 1, "n3", "info", "timeout")
    run.add_call(10.01, 10.02, 101, "add", 2, "n3")
    assert check(run, "4s")[0].valid == "unknown"


def test_answers_from_a_stale_copy_do_not_hide_refused_writes():
    def behave(at, node, f, value):
        return (ANSWER_NO if f == "cas" else REFUSE) if 5 <= at < 11 else None

    run = kill_n1(seconds=18).add_load(behave, 100, lambda n: (Random(n).choice(["cas", "write"]), n))
    assert check(run, "5s")[0].valid is False


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("how", [REFUSE, HANG])
@pytest.mark.parametrize("rate", [2, 10, 100])
def test_the_true_outage_is_within_the_stated_precision(how, rate, sample):
    for seed in range(sample(8, quick=3)):
        length = Random(seed).uniform(3, 9)
        _, (row,) = check(kill_n1(seconds=20).add_load(down(5, 5 + length, how), rate, seed=seed))
        assert abs(row.writes.down_s - length) <= row.writes.precision_s + 0.02
        assert row.writes.precision_s <= 6 / rate + (2 if how == HANG else 0.02)
        assert row.reads is None


@pytest.mark.slow
@pytest.mark.parametrize("make", [on_lasting_keys, on_changing_keys, in_transactions, on_new_keys])
@pytest.mark.parametrize("rate", [3, 50])
@pytest.mark.parametrize("trouble", [down(5, 15, HANG, ["n1"]), down(5, 15, REFUSE, ["n1"]), down(0, 99, REFUSE, ["n1", "n2"])])
def test_a_dead_follower_or_refusing_replicas_are_no_outage(trouble, rate, make):
    for seed in range(3):
        verdict, rows = check(kill_n1().add_load(trouble, rate, make, seed))
        assert verdict.valid is True
        assert [(row.writes.down_s, row.majority_down_s) for row in rows] == [(0, None)]


def test_conflicts_are_no_outage_of_a_key():
    rng = Random(1)
    _, (row,) = check(kill_n1().add_load(lambda *_: REFUSE if rng.random() < 0.3 else None, 100, in_transactions))
    assert not row.writes.down_s and not row.reads.keys


def test_answers_that_the_workload_calls_failures_are_no_outage():
    verdict, (row,) = check(kill_n1().add_load(down(5, 99, ANSWER_NO)))
    assert (verdict.valid, row.writes.down_s) == (True, 0)


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("cause", ["idle", "stalled", "engine-stalled", "paused", "held"])
def test_time_that_was_not_observed_is_not_counted_and_proves_nothing(cause):
    run = kill_n1().add_load(down(5, 15), is_idle=lambda at: cause == "idle" and 7 <= at < 13)
    if cause == "stalled":
        run.emit(13, "stalled", since=to_ns(7))
    if cause == "engine-stalled":
        run.emit(11, "engine-stalled", lasted_s=4.0).emit(13, "engine-stalled", lasted_s=4.0)
    if cause == "held":
        run.emit(14, "writes-held", since=to_ns(7), until=to_ns(13))
    if cause == "paused":
        run.emit(7, "clients-paused", paused=True).emit(13, "clients-paused", paused=False)
    verdict, (row,) = check(run, "8s")
    assert (verdict.valid, row.writes.down_s, row.writes.precision_s) == ("unknown", near(4), near(6))
    assert (check(run, "3s")[0].valid, check(run, "11s")[0].valid) == (False, True)


def test_a_limit_is_not_passed_by_not_asking():
    run = kill_n1().add_load(down(0, 0), is_idle=lambda at: 5 <= at < 15)
    assert [check(run, limit)[0].valid for limit in ("", "9s", "11s")] == [True, "unknown", True]


def test_slow_clients_are_no_outage_but_a_stuck_system_is():
    assert check(kill_n1().add_load(down(0, 99, 0.8), rate=2))[1][0].writes.down_s == 0
    verdict, (row,) = check(kill_n1().add_load(lambda at, *_: 6.5 - at if 5 <= at < 6.5 else None), "1s")
    assert (verdict.valid, row.writes.down_s) == (False, near(1.5))


def test_read_only_transactions_do_not_hide_an_outage_of_writes():
    trouble = down(5, 12, only=lambda f, value: any(mop[0] != "r" for mop in value))
    _, (row,) = check(kill_n1().add_load(trouble, 100, in_transactions))
    assert (row.writes.down_s, row.writes.keys, row.reads.down_s) == (near(7), [], 0)


@pytest.mark.costly
@pytest.mark.parametrize("make", [on_lasting_keys, on_changing_keys, in_transactions, on_topics])
def test_an_outage_of_one_shard_is_seen(make):
    verdict, (row,) = check(kill_n1().add_load(down(5, 12, only=is_on_first_shard), 100, make), "5s")
    assert row.writes.down_s == pytest.approx(7, abs=0.7)
    assert row.writes.keys and all(int(key) % 3 == 0 for key in row.writes.keys)
    assert "of some keys were down" in verdict.reason and row.writes.ended


def test_a_shard_that_hangs_is_seen():
    _, (row,) = check(kill_n1().add_load(down(5, 14, HANG, only=is_on_first_shard), 100, on_lasting_keys))
    assert row.writes.keys == ["0"] and abs(row.writes.down_s - 9) <= row.writes.precision_s < 2.5


@pytest.mark.parametrize("make", [on_lasting_keys, in_transactions])
def test_arrays_give_the_same_verdict_as_objects(make):
    history, context = kill_n1().add_load(down(5, 99, only=is_on_first_shard), 50, make).finish()
    expected = Availability().check(history, context)
    assert "of some keys were still failing" in expected.reason
    lines = msgspec.json.Encoder().encode_lines(history.ops)
    history.table = parse_table(lines, 0, len(lines), ours=True)
    del history.outline
    assert Availability().check(history, context) == expected
    if make is in_transactions:
        history.txns = parse_txn_columns(lines, 0, len(lines), edn=False, ours=True)
        assert Availability().check(history, context) == expected


def test_faults_are_judged_together_if_they_overlap_or_share_an_outage():
    run = SimulatedRun().inject("kill", 3, 5, nodes=["n1"]).inject("pause", 4, 6, nodes=["n2"])
    run.inject("kill", 8, 9, nodes=["n3"]).inject("partition", 11, 12, **isolate("n1")).inject("kill", 20, 21, nodes=["n2"])
    _, rows = check(run.add_load(down(8, 13)))
    expected = [("n1 killed + n2 paused", 0), ("n3 killed + n1 isolated", near(5)), ("n2 killed", 0)]
    assert [(row.fault, row.writes.down_s) for row in rows] == expected


def test_an_outage_without_a_fault_has_its_own_row():
    verdict, rows = check(kill_n1().add_load(down(1, 4)), "2s")
    assert (verdict.valid, [(row.fault, row.too_long) for row in rows]) == (False, [("no fault", True), ("n1 killed", False)])


@pytest.mark.parametrize(
    ("line_s", "option", "valid"), [(3, "", False), (5, "", True), (5, "1s", True), (3, "9s", False), (None, "3T", False), (None, "", True)]
)
def test_a_line_overrides_the_option(line_s, option, valid):
    run = SimulatedRun().inject("kill", 5, 15, nodes=["n1"], **({"max_outage_s": line_s} if line_s else {}))
    assert check(run.add_load(down(5, 9)), option)[0].valid is valid


@pytest.mark.parametrize(("second_at", "valid"), [(7, True), (10, False)])
def test_a_later_fault_does_not_excuse_an_outage_that_was_too_long_already(second_at, valid):
    run = SimulatedRun().inject("kill", 5, 6, nodes=["n1"], max_outage_s=3).inject("kill", second_at, 12, nodes=["n2"], max_outage_s=20)
    assert check(run.add_load(down(5, 13)))[0].valid is valid


def test_the_clients_timeout_does_not_break_a_limit():
    verdict, (row,) = check(kill_n1().add_load(down(5, 7.5, HANG)), "3s")
    assert (verdict.valid, row.writes.down_s) == ("unknown", near(4))


def test_a_shard_that_was_away_during_the_failover_of_another_has_no_new_primary_when_it_restarts():
    run = SimulatedRun().inject("kill", 5, 8, nodes=["n1", "n3"]).inject("kill", 15, 18, nodes=["n3"])
    for at_s, nodes in ((0, "n1 n3"), (7, "n2"), (9, "n2 n3"), (15.5, "n2"), (19, "n2 n3")):
        run.emit(at_s, "primary-changed", primaries=nodes.split())
    _, costs = check(run.add_load(down(5, 7), rate=10))
    assert [cost.new_primary for cost in costs] == ["n2", ""]


def test_the_failover_and_the_rejoin_are_timed():
    run = SimulatedRun().inject("partition", 5, 15, rejoins={"n1": 19, "n2": 15.1}, **isolate("n1"))
    run.emit(0, "primary-changed", primaries=["n1"]).emit(9.6, "primary-changed", primaries=["n2"], unseen_s=4)
    _, (first, second) = check(run.inject("kill", 20, 22, rejoins={"n3": None}, nodes=["n3"]).add_load(down(5, 9)))
    assert (first.primaries, first.new_primary, first.new_primary_s, first.rejoined_s) == (["n1"], "n2", near(4), 4)
    assert (second.primaries, second.new_primary, second.rejoined_s, second.not_rejoined) == ([], "", None, ["n3"])


@pytest.mark.costly
@pytest.mark.parametrize(
    ("value", "majority_s"), [(isolate("n3"), near(6)), ({"nodes": ["n1", "n2"]}, None), ({"nodes": ["n9"]}, None), ({}, None)]
)
def test_an_outage_with_a_healthy_majority_is_named_and_can_break_a_promise(value, majority_s):
    for promised_s in (None, 5, 7):
        verdict, (row,) = check(SimulatedRun(promised_s=promised_s).inject("partition", 5, 11, **value).add_load(down(5, 11)))
        assert row.majority_down_s == majority_s
        assert verdict.counts == ({"majority-outage": 1} if promised_s == 5 and majority_s is not None else {})


def test_a_node_that_has_not_rejoined_is_not_healthy():
    run = SimulatedRun().inject("kill", 3, 4, rejoins={"n1": 9}, nodes=["n1"]).inject("kill", 5, 15, nodes=["n2"])
    assert check(run.add_load(down(5, 11)))[1][1].majority_down_s == near(2)


def test_an_operation_that_never_succeeds_again_has_not_recovered():
    run = kill_n1().add_load(down(5, 99, only=lambda f, value: f == "cas"), make=lambda n: (Random(n).choice(["cas", "write", "read"]), n))
    verdict, _ = check(run)
    assert verdict.counts == {"not-recovered": 1}
    assert verdict.reasons[0].headline == "writes (cas) were still failing 15 s after the last fault was lifted"
    assert verdict.reasons[0].detail.endswith("most often with: no leader")


@pytest.mark.parametrize(
    ("trouble", "options", "valid"),
    [
        (down(5, 29), {}, True),
        (down(5, 99), {"T": 4}, False),
        (down(5, 99, HANG), {}, False),
        (down(5, 99), {"T": 6}, "unknown"),
        (down(17, 99), {}, False),
        (down(17, 99), {"T": 15}, "unknown"),
        (down(29, 99), {}, True),
        (down(0, 99), {}, True),  # it never worked, which `stats` reports
    ],
)
def test_recovery_gets_several_failover_times(trouble, options, valid):
    assert check(kill_n1(**options).add_load(trouble))[0].valid == valid


@pytest.mark.parametrize(
    ("event", "fields"),
    [
        ("interrupted", {}),
        ("cluster", {"cluster": "url"}),
        ("may-exit", {"token": "1", "nodes": ["n1"], "for_good": True}),
        ("stalled", {"since": to_ns(16)}),
    ],
)
def test_refusals_that_may_be_our_doing_give_unknown(event, fields):
    assert check(kill_n1().add_load(down(5, 99)).emit(29, event, **fields))[0].valid == "unknown"


def test_a_primary_that_no_client_asks_gives_unknown():
    assert check(kill_n1().add_load(down(5, 99), nodes=["n1"]))[0].reason.count("not every node was asked")


@pytest.mark.parametrize(("nodes", "valid"), [(NODES, True), (["n4"], False)])
def test_a_final_read_shows_recovery_unless_it_goes_around_the_proxy(nodes, valid):
    run = kill_n1().add_load(down(5, 99, nodes=nodes), make=lambda number: ("read", None), nodes=nodes).emit(0, "via", nodes=nodes)
    run.add_call(33.1, 33.2, 999, "read", None, "n1")
    assert check(run)[0].valid is valid


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    ("make", "valid"), [(on_lasting_keys, False), (on_changing_keys, "unknown"), (in_transactions, "unknown"), (on_new_keys, "unknown")]
)
def test_a_shard_that_never_returns_is_not_valid(make, valid, sample):
    for seed in range(sample(4)):
        assert check(kill_n1().add_load(down(5, 99, only=is_on_first_shard), 30, make, seed))[0].valid == valid


def test_keys_that_are_written_once_cannot_prove_an_outage_of_a_shard():
    verdict, (row,) = check(kill_n1().add_load(down(5, 12, only=is_on_first_shard), 50, on_new_keys), "3s")
    assert (verdict.valid, row.writes.down_s, row.writes.precision_s) == ("unknown", near(7), near(7))


def test_a_proxy_with_one_dead_backend_is_no_outage_of_keys():
    rng = Random(1)
    run = kill_n1().add_load(
        lambda at, *_: REFUSE if 5 <= at < 15 and rng.random() < 1 / 3 else None,
        rate=100,
        make=lambda number: ("add", {"key": rng.randrange(30), "value": number}),
        nodes=["n4"],
    )
    assert check(run, "2s")[0].valid is True


def test_a_limit_is_neither_charged_with_nor_excused_by_another_fault():
    charged = SimulatedRun().inject("kill", 5, 13, nodes=NODES).inject("pause", 12.5, 14, nodes=["n1"], max_outage_s=2)
    excused = SimulatedRun().inject("kill", 5, 20, nodes=["n1"], max_outage_s=2).inject("pause", 19, 21, nodes=["n2"], max_outage_s=30)
    assert [check(run.add_load(down(5, 13)))[0].valid for run in (charged, excused)] == ["unknown", False]


def test_operations_that_need_no_server_do_not_hide_an_outage():
    run = kill_n1().add_load(down(5, 9, only=lambda f, value: f == "add"), make=lambda n: (Random(n).choice(["add", "assign"]), n))
    assert check(run)[1][0].writes.down_s == pytest.approx(4, abs=0.5)


@pytest.mark.parametrize(("error", "down_s"), [("no-client: connection refused", 10), ("Definite: unknown topic", 1)])
def test_clients_of_a_log_that_cannot_connect_see_an_outage(error, down_s):
    run = kill_n1().add_load(down(5, 15), is_idle=lambda at: 6 < at < 15)
    for tenth in range(60, 150):
        run.add_call(tenth / 10, tenth / 10 + 0.01, 1000 + tenth, "assign", ["log0"], NODES[tenth % 3], "fail", error)
    assert check(run)[1][0].writes.down_s == near(down_s)


def test_nodes_that_keep_answering_are_not_down():
    run = kill_n1().add_load(lambda at, node, *_: (REFUSE if node == "n1" else ANSWER_NO) if 5 <= at < 15 else None)
    assert check(run)[1][0].writes.down_s == 0


def test_a_limit_is_not_passed_if_the_load_ends_during_a_fault_or_an_outage():
    assert check(kill_n1().add_load(down(0, 0), is_idle=lambda at: at > 5.2), "3s")[0].valid == "unknown"
    assert "still down when the load ended" in check(kill_n1().add_load(down(29, 99)), "3s")[0].reason


def test_a_failed_injection_has_no_row():
    run = kill_n1().add_load(down(0, 0))
    run.add_call(3, 3, "nemesis:9", "pause", {"nodes": ["n2"]}, type_="fail")
    assert [row.fault for row in check(run)[1]] == ["n1 killed"]


def test_a_stop_that_had_to_kill_its_node_has_a_row():
    run = SimulatedRun().inject("kill", 12, 15, nodes=["n1"]).add_load(down(3, 8))
    evidence = {"nodes": {"n2": {"was_up": True, "graceful": False}}}
    run.add_call(3, 6, "nemesis:9", "stop", {"nodes": ["n2"], "evidence": evidence}, type_="fail")
    stopped, killed = check(run)[1]
    assert (stopped.from_s, stopped.to_s, stopped.writes.down_s) == (3, 6, near(5))
    assert killed.writes.down_s == 0


def test_half_of_a_shard_is_no_majority():
    run = kill_n1().add_load(down(5, 9)).emit(0, "shards", shards=[{"nodes": ["n1", "n2"]}, {"nodes": ["n3"]}])
    assert check(run)[1][0].majority_down_s is None


def test_the_clients_timeout_does_not_break_a_promise():
    assert check(kill_n1(promised_s=3).add_load(down(5, 7.5, HANG)))[0].valid == "unknown"


def test_the_clients_backoff_does_not_break_a_limit():
    run = kill_n1().add_load(lambda at, *_: REFUSE if 5 <= at < 7 else 0.7 if 7 <= at < 8 else None)
    assert [check(run, limit)[0].valid for limit in ("2.4s", "2.6s")] == [False, "unknown"]


def test_nodes_that_are_not_ready_are_left_to_their_own_checker():
    run = kill_n1().add_load(down(5, 99))
    run.healed["not_recovered"] = [{"node": "n1"}]
    assert check(run)[0].valid is True


def test_short_faults_inside_a_long_one_share_its_cost():
    run = kill_n1().inject("pause", 6, 7, nodes=["n2"]).inject("pause", 10, 11, nodes=["n3"])
    assert len(check(run.add_load(down(5, 6)))[1]) == 1


def test_the_time_for_recovery_begins_when_the_longest_fault_ends():
    run = kill_n1(T=6).inject("pause", 6, 7, nodes=["n2"])
    assert check(run.add_load(down(5, 99)))[0].valid == "unknown"


@pytest.mark.parametrize(
    ("starts", "words"),
    [((5, 6), []), ((5, 8), ["then"]), ((5, 6, 7), ["overlapped"]), ((5, 8, 11), ["row"]), ((5, 6, 11), ["overlapped", "row"])],
)
def test_faults_that_share_only_an_outage_are_not_called_simultaneous(starts, words):
    run = SimulatedRun()
    for start, node in zip(starts, NODES, strict=False):
        run.inject("kill", start, start + 2, nodes=[node])
    _, (row,) = check(run.add_load(down(5, 14)))
    assert [word for word in ("then", "overlapped", "row") if word in row.occasion] == words


def test_a_node_that_lost_its_role_between_two_like_faults_is_named_once():
    run = SimulatedRun().inject("partition", 5, 8, **isolate("n1")).inject("partition", 9, 11, **isolate("n1"))
    run.emit(0, "primary-changed", primaries=["n1"]).emit(7, "primary-changed", before=["n1"], primaries=["n2"])
    _, (row,) = check(run.add_load(down(5, 12)))
    assert row.occasion.count("n1") == 1 and "twice" in row.occasion
    assert "primary" not in row.occasion
