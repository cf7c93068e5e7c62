"""The default register load in simulated time: which single bugs it shows, who reads what, and what its final reads cost."""

from collections import Counter, defaultdict
from itertools import pairwise

import pytest

from splitbrain.harness.core.generators import Context, limit
from splitbrain.harness.core.generators.simulate import SECOND, imperfect, perfect, perfect_info, simulate
from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.run.recovery.client_recovery import ClientRecovery
from splitbrain.workloads.lasting_keys import ENOUGH_KEYS, LastingKeys
from splitbrain.workloads.register import RegisterWorkload
from splitbrain.workloads.roles import Roles
from testkit.twins.planted import FailingOver, Losing, Repeating, Retrying, Store, check_planted, measure_share, run_planted

NODES = ("n1", "n2", "n3")
SEEDS = range(8)


def make_workload(seed=1, threads=6, nodes=NODES, consistency="linearizable", **options):
    return RegisterWorkload(WorkloadContext(nodes, threads, "run-", options, consistency, seed))


def choose_moment(seed):
    """Return times that are spread over the turns of contended and lasting keys."""
    return 1.2 + 0.061 * seed


def is_lasting(op):
    return op.value["key"].startswith("run-k")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "after_s", "at_least"), [(Losing, 0, 0.75), (Losing, 0.6, 0.45), (Repeating, 0.05, 0.3), (Repeating, 0.6, 0.3)]
)
def test_share_of_bugs_at_random_writes_that_shows(bug, after_s, at_least):
    assert measure_share(make_workload(), bug(1, 0.15, after_s), 15) >= at_least


@pytest.mark.costly
def test_contended_keys_alone_hide_a_write_that_is_lost_later():
    assert measure_share(make_workload(lasting=False), Losing(1, 1, 0.6), 20) < 0.2


@pytest.mark.slow
def test_one_failover_shows_one_lost_write_unless_it_raced_with_another():
    verdicts = [check_planted(make_workload(seed), FailingOver(seed, choose_moment(seed), loses=True), 4).valid for seed in SEEDS]
    assert verdicts.count(False) >= 7


@pytest.mark.costly
@pytest.mark.parametrize(("lease_s", "valid"), [(0.9, False), (0.5, True)])
def test_one_failover_shows_a_lease_that_outlasts_the_election(lease_s, valid):
    for seed in SEEDS:
        assert check_planted(make_workload(seed), FailingOver(seed, choose_moment(seed), lease_s), 4).valid is valid


@pytest.mark.slow
def test_a_write_that_the_system_retries_shows_on_a_lasting_key():
    stores = [Retrying(seed, choose_moment(seed)) for seed in SEEDS]
    verdicts = [check_planted(make_workload(seed), store, 4) for seed, store in enumerate(stores)]
    on_lasting = [verdict.valid for verdict, store in zip(verdicts, stores, strict=True) if min(store.planted).startswith("run-k")]
    assert len(on_lasting) >= 4 and set(on_lasting) == {False}


def test_writes_go_on_through_the_healthy_nodes_while_all_writers_wait():
    store = FailingOver(1, 1.5, lease_s=1.8)
    history, _ = run_planted(make_workload(), store, 4)
    meanwhile = Counter((op.f, op.node) for op in history.ops if op.type == OK and store.elected < op.time < store.end)
    assert min(meanwhile["write", "n2"], meanwhile["write", "n3"], *(meanwhile["read", node] for node in NODES)) > 10
    assert meanwhile.total() > 180  # of 240
    assert not [op for op in history.ops if op.process == 0 and op.f != "read"]


@pytest.mark.costly
@pytest.mark.parametrize("cas", [False, True])
def test_keys_are_used_again_after_a_read_and_all_are_read_at_the_end(cas):
    history, phases = run_planted(make_workload(cas=cas), Store(), 40 if cas else 25)
    ops = [op for op in history.ops if op.type == INVOKE and is_lasting(op)]
    written, previous = set(), {}
    for op in ops:
        if op.f != "read" and op.value["key"] in written:
            assert previous[op.process].value["key"] == op.value["key"]
            assert op.f == "cas" or previous[op.process].f == "read"  # a cas cannot hide a loss
        if op.f != "read":
            written.add(op.value["key"])
        previous[op.process] = op
    assert ENOUGH_KEYS <= len(written) <= ENOUGH_KEYS + 6
    for node in NODES:
        assert sorted(op.value["key"] for op in ops if op.time >= phases[-1].start and op.node == node) == sorted(written)


@pytest.mark.costly
def test_most_changes_of_lasting_keys_are_a_cas_from_the_last_value():
    history, _ = run_planted(make_workload(cas=True), Store(), 5)
    changes = Counter((op.f, op.type) for op in history.ops if op.type != INVOKE and op.f != "read" and is_lasting(op))
    assert changes["cas", OK] > changes["write", OK] > 50 and not changes["cas", FAIL]


@pytest.mark.parametrize("is_late", [False, True])
def test_a_write_that_was_acknowledged_late_is_not_followed_by_a_change(is_late):
    roles, ctx, followed = Roles(NODES, 1, frozenset()), Context(0, frozenset({0}), (0,), {0: 0}, 1), []
    for seed in range(20):
        write, load = LastingKeys("k", seed, True, roles).op(ctx)
        load = load.update(ctx, Op(1, roles.overdue_ns if is_late else 1, 0, OK, write.f, write.value, None, "n1"))
        followed.append(bool(load.visits))
    assert any(followed) is not is_late


@pytest.mark.costly
def test_a_fast_load_takes_new_keys_instead_of_overwriting_young_ones():
    history, _ = run_planted(make_workload(), Store(), 2.5, rate=2000)
    writes = Counter(op.value["key"] for op in history.ops if op.type == OK and op.f == "write" and is_lasting(op))
    assert len(writes) > ENOUGH_KEYS + 20 and max(writes.values()) == 2


@pytest.mark.costly
def test_a_contended_key_is_never_left_alone_for_long():
    history, phases = run_planted(make_workload(), Store(), 5)
    times = [op.time for op in history.ops if op.type == INVOKE and not is_lasting(op) and op.time < phases[-1].start]
    assert max(later - earlier for earlier, later in pairwise(times)) < SECOND // 4
    assert 0.2 < len(times) / 1000 < 0.35


@pytest.mark.costly
def test_followers_that_refuse_everything_do_not_multiply_the_keys():
    def complete(op):
        return Op(-1, op.time + SECOND // 30, op.process, OK if op.process % 3 == 0 else FAIL, op.f, op.value)

    history = simulate(limit(12_000, make_workload().load()), complete, 6, limit=12_000)
    assert len({op.value["key"] for op in history if is_lasting(op)}) <= ENOUGH_KEYS + 20


@pytest.mark.costly
@pytest.mark.parametrize("complete", [perfect, perfect_info, imperfect()])
def test_values_of_a_key_increase(complete):
    values = defaultdict(list)
    for op in simulate(limit(1500, make_workload(cas=True).load()), complete, 6):
        if op.type == INVOKE and op.f != "read":
            values[op.value["key"]].append(op.value["value"][1] if op.f == "cas" else op.value["value"])
    assert all(written == sorted(set(written)) for written in values.values())


@pytest.mark.slow
@pytest.mark.parametrize(("nodes", "threads"), [(1, 1), (1, 2), (1, 8), (2, 4), (3, 1), (3, 2), (3, 3), (3, 7), (3, 13), (5, 10), (3, 24)])
def test_every_concurrency_reads_every_node_and_exercises_its_conditions(nodes, threads):
    names = tuple(f"n{number + 1}" for number in range(nodes))
    workload = make_workload(threads=threads, nodes=names, cas=threads > 1)
    assert check_planted(workload, Store(), 3).valid is True
    history, phases = run_planted(make_workload(threads=threads, nodes=names), Store(), 2)
    assert {op.node for op in history.ops if op.f == "read" and is_lasting(op) and op.time < phases[-1].start} == set(names)


@pytest.mark.parametrize("options", [{"hop": True}, {"parts": "wWr,r"}, {"consistency": "sequential"}, {"lasting": False}])
def test_scripts_and_weaker_models_have_only_contended_keys(options):
    assert not any(map(is_lasting, simulate(limit(200, make_workload(**options).load()), perfect, 6)))


def test_a_final_read_that_fails_is_tried_again():
    workload, tries = make_workload(), Counter()
    workload.used = dict.fromkeys(["run-k1", "run-k2", "run-k3"])

    def complete(op):
        tries[op.node, op.value["key"]] += 1
        return Op(-1, op.time + 1, op.process, OK if tries[op.node, op.value["key"]] == 3 else FAIL, op.f, op.value, None, op.node)

    answered = [(op.node, op.value["key"]) for op in simulate(workload.final(), complete, 6) if op.type == OK]
    assert sorted(answered) == [(node, key) for node in NODES for key in workload.used]


def test_final_reads_give_up_on_a_node_that_does_not_answer():
    workload = make_workload()
    run_planted(workload, Store(), 3)

    def complete(op):
        return Op(-1, op.time + 2 * SECOND, op.process, FAIL, op.f, op.value, "timeout", op.node) if op.node == "n2" else perfect(op)

    asked = Counter(op.node for op in simulate(workload.final(), complete, 6) if op.type == INVOKE)
    assert asked["n2"] < 30 < asked["n1"] == asked["n3"]


@pytest.mark.parametrize(("key", "awaited"), [("run-k1", []), ("run-r1", ["read"])])
def test_the_end_of_a_run_does_not_wait_for_a_lasting_key_that_once_failed(key, awaited):
    recovery = ClientRecovery(lambda: 9, 2.0, 1.0, make_workload().sparse_prefix)
    recovery.observe(Op(0, 1, 0, OK, "read", {"key": key}))
    recovery.observe(Op(1, 2, "nemesis", INVOKE, "kill", None))
    recovery.observe(Op(2, 3, 0, FAIL, "read", {"key": key}, "timeout"))
    recovery.observe(Op(3, 8, 0, OK, "read", {"key": "other"}))
    assert recovery.list_awaited(5) == awaited
