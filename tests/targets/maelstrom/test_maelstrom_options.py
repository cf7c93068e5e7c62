"""Each of Maelstrom's options has the same meaning as in Maelstrom. No node is started."""

import shlex
import sys
from collections import Counter
from itertools import pairwise
from statistics import mean

import pytest
import typer

from splitbrain.harness.cli.commands import maelstrom_command
from splitbrain.harness.cli.maelstrom_app import app
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.generators import Context, lift
from splitbrain.harness.core.op import OK, Op
from splitbrain.harness.run.planning.setup import set_up


@pytest.fixture
def invoke(monkeypatch):
    """A function that runs a command line with mocked runs, which end with the given exit codes. It returns the exit code and the plans."""

    def run(line, codes=()):
        plans, left = [], iter(codes)
        monkeypatch.setattr(maelstrom_command, "run_and_report", lambda plan, *_: plans.append(plan) or next(left, 0))
        return typer.main.get_command(app).main(["test", "--bin", sys.executable, *shlex.split(line)], standalone_mode=False), plans

    return run


@pytest.fixture
def setup_of(invoke):
    return lambda line: set_up(invoke(line)[1][0])


def get_partitions(setup):
    return [(line.at[0], line.lasts) for line in setup.schedule(setup.nodes).lines if line.fault == "partition"]


def generate_ops(setup, count):
    """Return the workload and the first operations of one client, each of which is completed as ok."""
    workload = setup.make_workload(setup.nodes, "x")
    context, load, ops = Context(0, frozenset({0}), (0,), {0: 0}, 1), lift(workload.load()), []
    for _ in range(count):
        op, load = load.op(context)
        load = load.update(context, Op(0, 0, 0, OK, op.f, op.value))
        ops.append(op)
    return workload, ops


class IdleClient:
    """A client that does nothing."""

    def __getattr__(self, name):
        return lambda *_, **__: None


def test_defaults_match_maelstrom(setup_of):
    setup = setup_of("-w g-set")
    plan = setup.plan
    assert (setup.nodes, plan.threads(5), plan.rate, plan.time_limit, plan.op_timeout) == (["n1", "n2", "n3", "n4", "n5"], 5, 5, 60, 5)
    assert (plan.healthy, setup.target.fixed_load, setup.target.settle_s, plan.final_wait) == (0, True, 10, 0)
    assert (plan.expected, plan.nemesis) == ("eventual-consistency", [])
    assert setup_of("").plan.workload == "register"


@pytest.mark.parametrize(
    ("line", "threads"),
    [
        ("-w kafka --node-count 2", 2),
        ("-w kafka --node-count 2 --concurrency 7n", 14),
        ("-w echo --nodes a,b --concurrency 3", 3),
        ("-w lin-kv --node-count 3", 6),
        ("-w txn-list-append --node-count 1", 2),
    ],
)
def test_concurrency_sets_thread_count(setup_of, line, threads):
    setup = setup_of(line)
    assert setup.plan.threads(len(setup.nodes)) == threads


@pytest.mark.parametrize(
    ("line", "names"),
    [
        ("--nodes n7", ["n7"]),
        ("--nodes 'east, west'", ["east", "west"]),
        ("-n a --node b", ["a", "b"]),
        ("--nodes a,b,x --node-count 2", ["n0", "n1"]),
        ("--nodes-file hosts --nodes x", ["a", "b", "x"]),
    ],
)
def test_node_options_set_node_names(setup_of, line, names, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "hosts").write_text("a\r\nb\n\n")
    assert setup_of(f"-w echo {line}").nodes == names


@pytest.mark.parametrize(
    ("line", "says"),
    [
        ("--nodes ../up", "invalid node name"),
        ("--nodes n1,c2", "already the name"),
        ("--nodes lin-kv", "already the name"),
        ("--nodes a,a", "already the name"),
        ("--nodes ,", "is empty"),
        ("--nodes-file nowhere", "cannot be read"),
        ("--test-count 0", "--test-count is 0"),
        ("--rate -1", "--rate is -1"),
        ("\u2013-latency 5", "type --latency"),
    ],
)
def test_bad_options_are_refused(setup_of, line, says):
    with pytest.raises(UsageError, match=says):
        setup_of(f"-w echo {line}")


def test_test_count_repeats_with_new_seeds_until_a_run_is_not_valid(invoke):
    code, plans = invoke("-w echo --test-count 3 --seed 40")
    assert (code, [(plan.seed, plan.target_options["order"]) for plan in plans]) == (0, [(40, 40), (40000121,) * 2, (40000122,) * 2])
    seeds = {plan.seed for plan in plans}
    assert not seeds & {plan.seed for plan in invoke("-w echo --test-count 3 --seed 41")[1][-3:]}
    for ends in (1, 2):
        code, plans = invoke("-w echo --test-count 9", [0, ends])
        assert (code, len(plans)) == (ends, 2)


def test_rate_zero_is_a_run_without_requests(setup_of, capsys):
    assert setup_of("-w broadcast --rate 0").plan.rate == 0
    assert "--rate 0 sends no requests" in capsys.readouterr().err


@pytest.mark.costly
@pytest.mark.parametrize("interval", [3, 10])
def test_partitions_last_as_long_as_the_interval_on_average(setup_of, interval):
    found = get_partitions(setup_of(f"-w g-set --nemesis partition --nemesis-interval {interval} --time-limit 3000 --seed 5"))
    lengths = [length for _, length in found]
    pauses = [after - at - length for (at, length), (after, _) in pairwise(found)]
    assert 1.8 * interval < max(lengths) <= 2 * interval and min(pauses) > -0.01
    assert mean(lengths) == pytest.approx(interval, rel=0.1) and mean(pauses) == pytest.approx(interval, rel=0.2)


@pytest.mark.costly
@pytest.mark.parametrize("nodes", [2, 3, 5])
def test_every_seed_has_a_long_partition(setup_of, nodes):
    for seed in range(1, 15):
        found = get_partitions(setup_of(f"-w broadcast --nemesis partition --time-limit 20 --node-count {nodes} --seed {seed}"))
        assert found[0][1] >= 10 and sum(found[-1]) <= 20.01


def test_other_faults_combine_with_partitions(setup_of):
    setup = setup_of("-w echo --nemesis partition,pause")
    assert {line.fault for line in setup.schedule(setup.nodes).lines} == {"partition", "pause"}


def test_a_nemesis_with_a_typographic_dash_is_injected(setup_of, capsys):
    setup = setup_of("-w txn-rw-register fast \u2013-nemesis partition")
    assert (setup.plan.nemesis, setup.target.opt["args"]) == (["partition"], "fast")
    assert "typographic dash" in capsys.readouterr().err


def test_network_options(setup_of):
    setup = setup_of("-w broadcast --node-count 3 --topology line --latency 40 --latency-dist uniform --availability total")
    assert setup.target.network.links.quality[:2] == (40, "uniform")
    assert setup.target.greetings("n0", setup.nodes)[1]["topology"] == {"n0": ["n1"], "n1": ["n0", "n2"], "n2": ["n1"]}
    assert setup.target.judges(setup.plan.target_options)[0].options == {"limits": {"availability": 1.0}}
    assert setup_of("-w lin-kv --latency 300").plan.op_timeout == 3


def test_kafka_replaces_a_log_after_its_writes_and_polls_all_at_the_end(setup_of):
    workload, ops = generate_ops(setup_of("-w kafka --node-count 1 --key-count 2 --max-writes-per-key 5"), 600)
    sends = [op for op in ops if op.f == "send"]
    counts = Counter(op.value[0][1] for op in sends)
    assert max(counts.values()) == 5 and sum(count < 5 for count in counts.values()) <= 2
    for op in sends:
        workload.apply(IdleClient(), op)
    context, final, assigned = Context(0, frozenset({0}), (0,), {0: 0}, 1), lift(workload.final()), set()
    while (step := final.op(context))[0] is not None:
        op = step[0]
        assigned.update(op.value if op.f == "assign" else ())
        final = step[1].update(context, Op(0, 0, 0, OK, op.f, op.value if op.f == "assign" else [["poll", {}]], node=op.node))
    assert assigned >= counts.keys()


def test_transactions_respect_length_and_write_limits(setup_of):
    setup = setup_of("-w txn-rw-register --node-count 1 --max-txn-length 2 --max-writes-per-key 3 --consistency-models read-committed")
    workload, ops = generate_ops(setup, 200)
    for op in ops:
        workload.apply(IdleClient(), op)
    last, _ = lift(workload.final()).op(Context(0, frozenset({0}), (0,), {0: 0}, 1))
    assert max(len(op.value) for op in [*ops, last]) == 2 and setup.plan.expected == "read-committed"
    assert max(Counter(key for op in ops for f, key, _ in op.value if f == "w").values()) == 3


@pytest.mark.parametrize(
    "option",
    ["--topology line", "--consistency-models serializable", "--key-count 2", "--nemesis-interval 1", "--latency-dist uniform"],
)
def test_option_without_effect_is_accepted_with_warning(setup_of, option, capsys):
    assert setup_of(f"-w g-counter {option}").plan.expected == "eventual-consistency"
    assert capsys.readouterr().err.startswith(f"{option.split()[0]} has no effect")
