"""Invariants over the nodes' status: each finds its violation, and none blames a restart, a lost disk or a torn read."""

from random import Random

import pytest

import splitbrain as sb
from splitbrain.checkers.status_invariants import StatusInvariants, verify_witness
from splitbrain.harness.check.witnesses.verify import check_and_verify
from splitbrain.harness.core.events.codec import encode_event
from splitbrain.harness.core.events.status import StatusRules
from splitbrain.harness.core.protocols.status import StatusSample
from splitbrain.harness.store.records import Records

SECOND = 1_000_000_000
COMMIT, DURABLE_TERM = sb.NeverDecreases("commit"), sb.NeverDecreases("term", durable=True)


def report(node, from_s, *statuses, boot=1, times=3):
    """Return samples of a node that reports each status several times, ten a second. None is a call without an answer."""
    samples = []
    for status in statuses:
        for _ in range(times):
            asked = round((from_s + len(samples) / 10) * SECOND)
            fields = None if status is None else status if boot is None else {"boot": boot, **status}
            samples.append(StatusSample(node, asked, asked + 1000, fields))
    return samples


def inject(kind, nodes, from_s, to_s, outcome="ok"):
    """Return the history of one fault."""
    steps = [("invoke", kind, None, from_s), (outcome, kind, {"nodes": nodes}, from_s)]
    steps += [("invoke", "heal", {"of": 0}, to_s), ("ok", "heal", {"of": 0}, to_s)]
    return [
        sb.Op(index=index, time=round(at_s * SECOND), type=type_, process="nemesis", f=f, value=value)
        for index, (type_, f, value, at_s) in enumerate(steps)
    ]


def check(invariant, samples, ops=(), events=(), damaged=0):
    declared = encode_event(StatusRules([invariant.rule]))
    context = sb.CheckContext(events=[declared, *events], statuses=Records(samples, damaged), is_run=True)
    return check_and_verify(StatusInvariants(), sb.History(list(ops)), context)


def test_a_commit_index_that_goes_back_is_a_finding_with_both_samples():
    verdict = check(COMMIT, report("n2", 1, {"commit": 9}, {"commit": 4}))
    assert (verdict.valid, verdict.counts) == (False, {"broken-invariant": 1})
    (anomaly,) = verdict.anomalies
    assert anomaly.message == '"commit never decreases" is broken: n2 reported commit=9 at 1.200 s, and commit=4 at 1.300 s'
    assert (anomaly.kind, anomaly.witness["nodes"]) == ("commit never decreases", ["n2"])
    assert [sample["status"]["commit"] for sample in anomaly.witness["samples"]] == [9, 4]


def test_the_verifier_rejects_samples_that_break_nothing():
    (anomaly,) = check(COMMIT, report("n2", 1, {"commit": 9}, {"commit": 4})).anomalies
    anomaly.witness["samples"][1]["status"]["commit"] = 9
    assert not verify_witness(sb.History([]), anomaly)


@pytest.mark.parametrize("kind", ["kill", "power", "restart", "stop", "upgrade", "memory", "disk_full"])
@pytest.mark.parametrize("outcome", ["ok", "info"])
def test_a_restart_by_a_fault_excuses_only_what_is_not_durable(kind, outcome):
    samples = report("n1", 1, {"commit": 9, "term": 5}) + report("n1", 4, {"commit": 0, "term": 4})  # in a container, each pid is 1
    ops = inject(kind, ["n1"], 2, 3, outcome)
    assert check(COMMIT, samples, ops).valid is True
    assert check(DURABLE_TERM, samples, ops).valid is False


@pytest.mark.parametrize(("kind", "nodes"), [("partition", ["n1"]), ("pause", ["n1"]), ("delay", ["n1"]), ("kill", ["n2"])])
def test_other_faults_excuse_nothing(kind, nodes):
    samples = report("n1", 1, {"commit": 9}, None) + report("n1", 4, {"commit": 0})
    assert check(COMMIT, samples, inject(kind, nodes, 2, 3)).valid is False


@pytest.mark.parametrize("kind", ["membership", "bit_flip", "truncate", "command", "a-fault-of-the-user"])
def test_a_lost_disk_excuses_even_what_is_durable(kind):
    samples = report("n1", 1, {"term": 5}) + report("n1", 4, {"term": 0})
    assert check(DURABLE_TERM, samples, inject(kind, ["n1"], 2, 3)).valid is True


def test_a_new_member_is_held_to_the_rules_again():
    samples = report("n1", 1, {"term": 5}) + report("n1", 4, {"term": 6}, {"term": 5})
    assert check(DURABLE_TERM, samples, inject("membership", ["n1"], 2, 3)).valid is False


def test_an_exit_that_is_reported_late_is_a_restart():
    samples = report("n1", 1, {"commit": 9}, {"commit": 0})
    assert check(COMMIT, samples, events=[{"event": "unexpected-exit", "node": "n1", "time": 3 * SECOND}]).valid is True
    assert check(COMMIT, samples, events=[{"event": "unexpected-exit", "node": "n1", "time": 9 * SECOND}]).valid is False


def test_a_restart_that_the_run_did_not_see_shows_in_boot():
    assert check(COMMIT, report("n1", 1, {"commit": 9}, boot=1) + report("n1", 2, {"commit": 0}, boot=2)).valid is True


def test_a_status_with_the_old_boot_and_the_new_commit_is_not_blamed():
    torn = report("n1", 2, {"commit": 0}, boot=1, times=1)
    assert check(COMMIT, report("n1", 1, {"commit": 9}, boot=1) + torn + report("n1", 3, {"commit": 0}, boot=2)).valid is True


def test_without_boot_a_value_that_goes_back_is_unknown():
    verdict = check(COMMIT, report("n1", 1, {"commit": 9}, {"commit": 0}, boot=None))
    assert (verdict.valid, verdict.reasons[0].code, verdict.anomalies) == ("unknown", "restart-not-ruled-out", [])
    assert "add `boot`" in verdict.reason
    assert check(COMMIT, report("n1", 1, {"commit": 9}, None, {"commit": 0}, boot=None)).valid is True


def test_samples_that_overlap_are_not_ordered():
    slow, fast = StatusSample("n1", 10, 50, {"term": 5}), StatusSample("n1", 20, 30, {"term": 4})
    assert check(DURABLE_TERM, [slow, fast]).valid is True
    assert check(DURABLE_TERM, [StatusSample("n1", 60, 70, {"term": 4}), slow]).valid is False


def test_a_second_vote_counts_across_a_restart_only_if_votes_are_durable():
    before = report("n1", 1, {"term": 3, "vote": None}, {"term": 3, "vote": "n2"})
    samples = before + report("n1", 4, {"term": 3, "vote": "n3"}, boot=2, times=4)
    assert check(sb.OneVotePerTerm(), samples).valid is True
    (anomaly,) = check(sb.OneVotePerTerm(durable=True), samples).anomalies
    assert 'term=3, vote="n2"' in anomaly.message and 'term=3, vote="n3"' in anomaly.message


def test_two_leaders_of_one_term_are_found_at_any_distance_in_time():
    first = report("n1", 1, {"term": 3, "is_leader": True}, times=4)
    (anomaly,) = check(sb.OneLeaderPerTerm(), first + report("n2", 9, {"term": 3, "is_leader": True}, times=6)).anomalies
    assert anomaly.witness["headline"] == 'n1 and n2 broke the invariant "one leader per term"'
    assert check(sb.OneLeaderPerTerm(), first + report("n2", 1, {"term": 4, "is_leader": True}, times=4)).valid is True
    assert check(sb.OneLeaderPerTerm(), first + report("n2", 1, {"term": 3, "is_leader": True, "group": 2}, times=4)).valid is True


def test_a_torn_status_counts_only_if_the_fields_are_declared_atomic():
    roles = [{"term": term, "is_leader": is_leader} for term, is_leader in [(3, True), (3, True), (4, True), (4, False), (4, False)]]
    samples = report("n1", 1, *roles, times=1) + report("n2", 1, {"term": 4, "is_leader": True}, times=4)
    assert check(sb.OneLeaderPerTerm(), samples).valid is True
    assert check(sb.OneLeaderPerTerm(atomic=True), samples).valid is False


def test_the_name_of_a_leader_is_not_taken_for_true():
    samples = [sample for node in ("n1", "n2") for sample in report(node, 1, {"term": 3, "is_leader": "n1"}, times=5)]
    verdict = check(sb.OneLeaderPerTerm(), samples)
    assert (verdict.valid, verdict.facts["not_exercised"]) == (True, ['"one leader per term" (no status had usable values)'])


def test_states_are_compared_until_a_disk_is_damaged():
    samples = report("n1", 1, {"applied": 7, "hash": "a"}, times=4) + report("n2", 4, {"applied": 7, "hash": "b"}, times=4)
    assert check(sb.SameStateAtIndex(), samples, inject("power", ["n2"], 2, 3)).valid is False
    assert check(sb.SameStateAtIndex(), samples, inject("bit_flip", ["n3"], 8, 9)).valid is False
    verdict = check(sb.SameStateAtIndex(), samples, inject("bit_flip", ["n3"], 2, 3))
    assert verdict.valid is True
    assert "nodes are not compared after the bit flip of n3" in verdict.facts["not_exercised"][0]


@pytest.mark.parametrize(
    ("samples", "why"),
    [
        (report("n1", 1, None), "no node reported its status"),
        (report("n1", 1, {"applied": 1}), "no status had a value for hash"),
        (report("n1", 1, {"applied": 1, "hash": 1}, times=9), "no two nodes were seen at the same applied"),
    ],
)
def test_a_rule_without_samples_is_not_exercised(samples, why):
    verdict = check(sb.SameStateAtIndex(), samples)
    assert (verdict.valid, verdict.facts["not_exercised"]) == (True, [f'"equal hash at equal applied" ({why})'])


def test_damaged_samples_leave_the_verdict_open():
    assert check(COMMIT, report("n1", 1, {"commit": 1}), damaged=1).valid == "unknown"


def test_a_function_must_fail_twice_on_equal_fields():
    invariant = sb.Holds("within", lambda commit, last: commit <= last)

    def judge(*pairs):
        samples = report("n1", 1, *({"commit": commit, "last": last} for commit, last in pairs), times=1)
        for sample in samples:
            sample.held = {"within": sample.status["commit"] <= sample.status["last"]}
        return check(invariant, samples).valid

    assert judge((1, 1), (3, 2), (5, 4), (5, 5), (5, 5)) is True
    assert judge((1, 1), (3, 2), (3, 2), (5, 5), (5, 5)) is False


def test_a_function_over_time_is_excused_by_a_restart():
    invariant = sb.HoldsOverTime("grows", "members", lambda before, after: set(before) <= set(after))

    def judge(second_boot):
        samples = report("n1", 1, {"members": ["a"]}) + report("n1", 2, {"members": []}, boot=second_boot)
        for number, sample in enumerate(samples[1:], 1):
            sample.held = {"grows": number != 3}
        return check(invariant, samples).valid

    assert (judge(1), judge(2)) == (False, True)


class CorrectNode:
    """A node that changes between any two reads of a field, and restarts unseen. Each term has one rightful leader."""

    def __init__(self, number, rng):
        self.number, self.rng = number, rng
        self.boot = self.term = self.synced_term = self.applied = 0

    def read(self, field):
        roll = self.rng.random()
        if roll < 0.01:
            self.boot, self.term, self.applied = self.boot + 1, self.synced_term, 0
        elif roll < 0.04:
            self.synced_term, self.term = self.term, self.term + 1
        elif roll < 0.1:
            self.applied += 1
        derived = {"is_leader": self.term % 3 == self.number, "vote": f"n{(self.term + self.boot) % 3}", "hash": self.applied * 7}
        return (vars(self) | derived)[field]


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(10))
def test_torn_reads_and_unseen_restarts_of_correct_nodes_break_no_rule(seed):
    rng = Random(seed)
    fields = rng.sample(["boot", "term", "is_leader", "vote", "applied", "hash"], 6)
    nodes = {f"n{number}": CorrectNode(number, rng) for number in range(3)}
    samples = [
        StatusSample(name, 10 * step, 10 * step + 5, {field: node.read(field) for field in fields})
        for step in range(400)
        for name, node in nodes.items()
    ]
    for invariant in (sb.NeverDecreases("term"), sb.OneVotePerTerm(), sb.OneLeaderPerTerm(), sb.SameStateAtIndex()):
        verdict = check(invariant, samples)
        assert (verdict.valid, verdict.facts["not_exercised"]) == (True, [])
    assert check(sb.SameStateAtIndex(atomic=True), samples).valid is False  # the reads really are torn


def test_different_states_are_dated_from_when_the_two_nodes_last_agreed():
    def list_states(node, from_s, *states):
        return report(node, from_s, *({"applied": index, "hash": state} for index, state in states), times=1)

    early = list_states("n1", 1, (1, "a"), (2, "b")) + list_states("n2", 2, (1, "a"), (2, "b"))
    unrelated = list_states("n1", 5, (5, "c")) + list_states("n3", 5, (5, "c"))
    late = list_states("n1", 9, (7, "d")) + list_states("n2", 9.1, (7, "e"))
    for samples, since_s in ((early + unrelated + late, 1.1), (late, 0)):
        (anomaly,) = check(sb.SameStateAtIndex(atomic=True), samples).anomalies
        assert anomaly.witness["since"] == round(since_s * SECOND)


def test_a_false_function_is_dated_from_when_it_was_last_true_on_that_node():
    samples = report("n1", 1, {"commit": 1}) + report("n2", 4, {"commit": 1}) + report("n1", 5, {"commit": -1}, {"commit": 1}, boot=2)
    for sample in samples:
        sample.held = {"positive": sample.status["commit"] > 0}
    (anomaly,) = check(sb.Holds("positive", lambda commit: commit > 0, atomic=True), samples, inject("power", ["n1"], 2, 3)).anomalies
    assert anomaly.witness["since"] == round(1.2 * SECOND), "the power cut is within that time"


@pytest.mark.parametrize(("event", "valid"), [("exit-by-others", True), ("unexpected-exit", False)])
def test_a_container_that_others_have_stopped_may_have_a_new_disk(event, valid):
    samples = report("n1", 1, {"term": 5}) + report("n1", 9, {"term": 0}, boot=2)
    assert check(DURABLE_TERM, samples, events=[{"event": event, "node": "n1", "time": 8 * SECOND}]).valid is valid


def test_damage_to_files_excuses_a_node_long_after_the_fault():
    samples = report("n1", 4, {"term": 5}, {"term": 0})
    assert check(DURABLE_TERM, samples, inject("bit_flip", ["n1"], 2, 3)).valid is True


def test_an_exit_within_a_long_fault_does_not_end_its_excuse():
    samples, exit_event = report("n1", 7, {"commit": 9}, {"commit": 0}), {"event": "unexpected-exit", "node": "n1", "time": 6 * SECOND}
    assert check(COMMIT, samples, inject("memory", ["n1"], 2, 9), [exit_event]).valid is True


@pytest.mark.parametrize("first", [0, 1])
def test_a_first_vote_for_zero_is_said_to_be_a_possible_placeholder(first):
    (anomaly,) = check(sb.OneVotePerTerm(), report("n1", 1, {"term": 4, "vote": first}, {"term": 4, "vote": 2})).anomalies
    assert ("None" in anomaly.message) == (first == 0)
