"""Tests of schedules in simulated time: parsing, generation from fault names, execution, and recording."""

import tomllib
from itertools import pairwise
from random import Random

import msgspec
import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.generators import any_of, clients, limit, repeat, stagger
from splitbrain.harness.core.generators.simulate import simulate
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.op import FAIL, INFO, INVOKE, OK, Op
from splitbrain.nemeses.schedule.generator import schedule_generator
from splitbrain.nemeses.schedule.line import Line
from splitbrain.nemeses.schedule.node_selectors import NoNodesSelected, resolve_selector
from testkit import virtual_time
from tests.nemeses.schedule_drivers import NODES, driver

S = 1_000_000_000


def test_a_file_is_read_with_its_times_in_any_unit(tmp_path):
    lines = driver(
        tmp_path,
        """
        [[line]]
        at = "5s"
        fault = "partition"
        target = "primary"
        shape = "one-way"
        for = "1.5T"
        [[line]]
        every = "10s"
        from = "500ms"
        fault = "clock"
        target = ["n1", "n3"]
        shape = "strobe"
        amplitude = "-200ms"
        [[line]]
        every = "2T"
        until = "8s"
        fault = "restart"
        """,
    ).lines
    cut = {"shape": "one-way", "pairs": [], "direction": "out", "clients_with": "all", "client_timeout": 0.0}
    assert lines[0] == Line("partition", (5.0,), "primary", cut, 3.0)
    assert (lines[1].at, lines[1].target, lines[1].lasts) == ((0.5, 10.5, 20.5), ["n1", "n3"], None)
    assert lines[1].params["amplitude"] == -0.2 and lines[1].params["period"] == 0.4
    assert (lines[2].at, lines[2].target) == ((0.0, 4.0), "one")


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ('[[line]]\nat = "5s"\nfault = "fire"', "unknown fault 'fire'"),
        ('[[line]]\nat = "soon"\nfault = "kill"', "at = 'soon' is not a valid duration"),
        ('[[line]]\nat = true\nfault = "kill"', "at = True is not a valid duration"),
        ('[[line]]\nat = "5s"\nfault = "kill"\nfor = "-1s"', "for = '-1s' is not a valid duration"),
        ('[[line]]\nat = "5s"\nevery = "5s"\nfault = "kill"', "but has at and every"),
        ('[[line]]\nfault = "kill"', "needs exactly one trigger, but has none"),
        ('[[line]]\nevery = "0s"\nfault = "kill"', "every = '0s' is too short"),
        ('[[line]]\nat = "5s"\nfault = "kill"\ntarget = "n9"', "target 'n9' does not select any node"),
        ('[[line]]\nat = "5s"\nfault = "kill"\nshape = "ring"', "kill has no parameter 'shape'"),
        ('[[line]]\nat = "5s"\nfault = "partition"\nshape = "star"', "shape = 'star' is not a valid value"),
        ('[[line]]\nat = "5s"\nfault = "clock"\nrate = "fast"', "rate = 'fast' is not a number"),
        ('[[line]]\nwhen = "full moon"\nfault = "kill"', "when: 'full moon' is not a valid condition"),
        ('[[line]]\nwhen = "cut ends"\nfault = "kill"', "no line is named 'cut'"),
        ('[[line]]\nwhen = "line 2 ends"\nfault = "kill"', "no line is named 'line 2'"),
        ('[[line]]\nwhen = "node ready n9"\nfault = "kill"', "'n9' is not a node"),
        ('[[line]]\nat = "1s"\nuntil = "writes acknowledged > many"\nfault = "kill"', "is not a valid condition"),
        ('[[line]]\nat = "1s"\nuntil = "5s"\nfault = "kill"', "`until` with a time requires"),
        ('[[line]]\nat = "1s"\nafter = "5s"\nfault = "kill"', "`after` requires `when`"),
        ('[[line]]\nat = "1s"\ntimes = 2\nfault = "kill"', "runs only once"),
        ('[[line]]\nevery = "1s"\ntimes = 0\nfault = "kill"', "times = 0 is not a positive integer"),
        ('[[line]]\nat = "6s..3s"\nfault = "kill"', "the lower bound is greater than the upper bound"),
        ('[[line]]\nat = "1s..2s..3s"\nfault = "kill"', "is not a range"),
        ('[[line]]\nat = "1s"\nfault = "clock"\nrate = "1..x"', "is not a range of numbers"),
        ('[[line]]\nat = "1s"\nname = "n1"\nfault = "kill"', "cannot be named 'n1'"),
        ('[[line]]\nat = "1s"\nname = "others"\nfault = "kill"', "cannot be named 'others'"),
        ('[[line]]\nat = "1s"\nname = "a"\nfault = "kill"\n[[line]]\nat = "1s"\nname = "a"\nfault = "kill"', "already named 'a'"),
        ('[[line]]\nat = "5s"\nfault = "kill"\ntarget = "one of others of cat"', "target 'cat' does not select any node"),
        ('[[line]]\nat = "5s"\nfault = "kill"\n[lines]', "unknown key 'lines'"),
        ("[mix]\nquiet = 1", "[mix] must have"),
        ('[[line]]\nat = "5s"\nfault = "partition"\nshape = "custom"\npairs = ["n1"]', "pairs = ['n1'] is not a list of pairs"),
        ("[[line]\n", "is not valid TOML"),
        ('[[line]]\nat = nan\nfault = "kill"', "at = nan is not a valid duration"),
        ('[[line]]\nat = "5s"\nfault = "kill"\nfor = inf', "for = inf is not a valid duration"),
        ('[[line]]\nat = "5s"\nfault = "pause"\ntarget = ""', "pause would affect no node"),
        ('[[line]]\nat = "5s"\nfault = "partition"\nshape = "halves"\ntarget = "n1"', "already selects the nodes to isolate"),
        ('[[line]]\nat = "5s"\nfault = "partition"\nshape = "split"\npairs = [["n1", "n2"]]', 'pairs requires shape = "custom"'),
        ('[[line]]\nat = "5s"\nfault = "partition"\nshape = "custom"', "requires pairs"),
        ('[[line]]\nat = "5s"\nfault = "delay"\npairs = [["n1", "n9"]]', "'n9' is not a node"),
        ('[[line]]\nat = "5s"\nfault = "delay"\npairs = [["n1", "n1"]]', "no link to itself"),
        ('[[line]]\nat = "5s"\nfault = "delay"\ndelay = 0\njitter = 0', "nothing would be delayed"),
        ('[[line]]\nat = "5s"\nfault = "loss"\nchance = 50', "chance = 50 is out of range"),
        ('[[line]]\nat = "5s"\nfault = "loss"\nchance = nan', "chance = nan is not a number"),
        ('[[line]]\nat = "5s"\nfault = "loss"\nchance = "0.1..5"', "chance = '0.1..5' is out of range"),
        ('[[line]]\nat = "5s"\nfault = "clock"\noffset = 0', "does not change the clock"),
        ('[[line]]\nat = "5s"\nfault = "clock"\nshape = "drift"\nrate = 1', "does not change the clock"),
        ('[[line]]\nat = "5s"\nfault = "stop"\nlimit = "-1s"', "limit = '-1s' is out of range"),
        ('[[line]]\nat = "5s"\nfault = "disk_slow"\nkib_per_s = 0', "nothing would be limited"),
        ('[[line]]\nat = "5s"\nfault = "bit_flip"\nmajority_too = "yes"', "majority_too = 'yes' is not true or false"),
        ('[[line]]\nat = "5s"\nfault = "bit_flip"\nstart = 9\nend = 3', "is before start"),
        ('[[line]]\nat = "5s"\nfault = "bit_flip"\nexact = 3', "exact = 3 is not a table"),
        ("seed = 1", "has no [[line]]"),
        ('[[lines]]\nat = "1s"', "has no [[line]], but the unknown key 'lines'"),
        ('[line]\nat = "1s"', "has [line] instead of [[line]]"),
        ("line = 3", "line = 3 is a value"),
        ('[[line]]\nname = "first cut"', "begins with an ASCII letter, and continues with letters, digits, - and _"),
        ('[[line]]\nname = "2nd-crash"', "begins with an ASCII letter"),
        ("[[line]]\nname = 2", "it is not a string"),
    ],
)
def test_invalid_schedule_is_refused_with_a_hint(tmp_path, text, says):
    with pytest.raises(UsageError) as refusal:
        driver(tmp_path, text)
    assert says in str(refusal.value) and "hint:" in str(refusal.value) and "schedule.toml" in str(refusal.value)


def test_selector_defaults_to_one_unless_shape_or_pairs_choose_nodes(tmp_path):
    """A clock fault also has a `shape`, but that selects no nodes."""

    def target(line):
        return driver(tmp_path, f'[[line]]\nat = "5s"\n{line}').lines[0].target

    assert target('fault = "clock"\nshape = "drift"') == target('fault = "delay"') == target('fault = "partition"') == "one"
    assert target('fault = "partition"\nshape = "halves"') == target('fault = "delay"\npairs = [["n1", "n2"]]') == ""


@pytest.mark.costly
@pytest.mark.parametrize("limit_s", [12.0, 30.0, 60.0])
def test_generated_schedule_has_each_fault_twice_and_starts_within_three_seconds(tmp_path, limit_s):
    kinds = ["partition", "kill", "pause", "clock", "restart"]
    for seed in range(60):
        lines = driver(tmp_path, nemesis=kinds, seed=seed, time_limit_s=limit_s).lines
        assert lines == driver(tmp_path, nemesis=kinds, seed=seed, time_limit_s=limit_s).lines
        assert lines[0].at[0] <= 3.0
        for kind in kinds:
            mine = [line for line in lines if line.fault == kind]
            assert len(mine) >= 2
            assert all(line.lasts is None or 1.0 <= line.lasts <= limit_s - line.at[0] + 0.001 for line in mine)
            assert all(a.at[0] + (a.lasts or 0) < b.at[0] for a, b in pairwise(mine))  # a kind never overlaps itself
    assert driver(tmp_path, nemesis=kinds, seed=1).lines != driver(tmp_path, nemesis=kinds, seed=2).lines


def test_generated_faults_overlap(tmp_path):
    lines = driver(tmp_path, nemesis=["partition", "kill", "pause", "clock"], time_limit_s=60.0, interval_s=6.0).lines
    spans = [(line.at[0], line.at[0] + line.lasts) for line in lines]
    inside = sum(any(a < start < b for a, b in spans) for start, _ in spans)
    assert inside >= 0.3 * len(spans)


def complete(after):
    """Return a function that completes each operation `after` ns later. Operations whose target is "fails" fail."""

    def end(op):
        failed = isinstance(op.value, dict) and op.value.get("target") == "fails"
        return Op(-1, op.time + after, op.process, FAIL if failed else OK, op.f, op.value)

    return end


def test_each_line_injects_and_heals_on_its_own_thread():
    lines = [
        Line("partition", (1.0, 6.0), "one", {}, 3.0),
        Line("kill", (2.0,), "one", {}, None),  # until the end: healed with all the rest
        Line("restart", (2.5, 3.0), "one", {}, None),  # instant: nothing to heal, and the next one may come
        Line("pause", (4.0, 8.0), "fails", {}, 1.0),  # failed: nothing to heal
    ]
    threads = [f"nemesis:{n}" for n in range(4)]
    ops = simulate(schedule_generator(lines, frozenset({"restart"}), 10 * S, 18 * S), complete(S // 10), clients=1, nemeses=threads)
    invocations = [(op.time / S - 10, op.process, op.f, op.value.get("of")) for op in ops if op.type == INVOKE]
    assert invocations == [
        (1.0, "nemesis:0", "partition", None),
        (2.0, "nemesis:1", "kill", None),
        (2.5, "nemesis:2", "restart", None),
        (3.0, "nemesis:2", "restart", None),
        (4.0, "nemesis:0", "heal", 0),  # 3 s after the partition's invocation
        (4.0, "nemesis:3", "pause", None),
        (6.0, "nemesis:0", "partition", None),
    ]  # the second pause would begin at 8 s, and the second partition's heal at 9 s: after the end
    assert ops[0].value == {"line": 0, "target": "one", "params": {}}


def test_a_schedule_beside_client_ops_delays_none_of_them():
    load = clients(limit(20, stagger(0.1, repeat({"f": "read"}))))
    faults = schedule_generator([Line("kill", (0.5,), "one", {}, 0.5)], frozenset(), 0, 2 * S)
    ops = simulate(any_of(load, faults), complete(1000), clients=2, nemeses=["nemesis:0"])
    assert [op.f for op in ops if op.type == INVOKE].count("read") == 20
    assert [(op.time, op.f) for op in ops if op.type == INVOKE and op.process == "nemesis:0"] == [(S // 2, "kill"), (S, "heal")]


def view(primaries=(), seed=1, roles=None):
    async def ask():
        return primaries

    return View(NODES, roles or {}, ask, Random(seed), 1.0)


def test_selectors_resolve_to_the_expected_nodes():
    virtual_time.run(check_selectors)  # `primary` waits for one


async def check_selectors():
    sizes = {"one": 1, "minority": 2, "majority": 3, "minority-third": 1, "halves": 2, "all": 5}
    for seed in range(20):
        assert {spec: len(await resolve_selector(spec, view(seed=seed))) for spec in sizes} == sizes
        assert 1 <= len(await resolve_selector("any", view(seed=seed))) <= 5
    assert await resolve_selector("primary", view(["n4", "n2"])) == ["n4"]
    assert await resolve_selector("all-primaries", view(["n4", "n2"])) == ["n2", "n4"]
    assert await resolve_selector("primary-or-one", view(["n4"])) == ["n4"]
    assert len(await resolve_selector("primary-or-one", view())) == 1
    assert await resolve_selector("role:db", view(roles={"n2": "db", "n3": "web"})) == ["n2"]
    with pytest.raises(NoNodesSelected, match=r'here: db, web\); .*target = "replica"'):
        await resolve_selector("one of role:replica", view(roles={"n1": "db", "n2": "db", "n3": "web"}))
    assert await resolve_selector("one of others of primary and n3 and n4 and n5", view(["n1"])) == ["n2"]
    assert await resolve_selector(["n3", "n1"], view()) == ["n1", "n3"]
    assert await resolve_selector("n5", view()) == ["n5"]
    for spec, why in (("primary", "no node reports"), ("role:x", "has the role x"), (["n9"], "is a node")):
        with pytest.raises(NoNodesSelected, match=why):
            await resolve_selector(spec, view())


def test_unsupported_fault_is_reported_with_a_reason(tmp_path):
    mechanisms = {
        "links": Mechanism("links", "nft"),
        "clock": Mechanism("clock", works=False, why="ptrace is forbidden", mend="add SYS_PTRACE"),
    }
    schedule = driver(tmp_path, nemesis=["partition", "clock"], mechanisms=mechanisms)
    assert msgspec.to_builtins(schedule.possible(mechanisms)) == {
        "partition": {"possible": True, "why": "", "mechanism": "nft"},
        "clock": {"possible": False, "why": "ptrace is forbidden; add SYS_PTRACE", "lacking": True},
    }


def test_recorded_schedule_can_be_replayed(tmp_path):
    schedule = driver(tmp_path, nemesis=["partition", "clock"])
    clock = {"line": 1, "target": "one", "params": {"shape": "bump", "offset": -1.25, "rate": 1.5, "amplitude": 1.0, "period": 0.4}}
    ops = [
        Op(0, 6 * S, "nemesis:0", INVOKE, "partition", {"line": 0, "target": "primary", "params": {}}),
        Op(1, 6 * S + 9, 3, INVOKE, "read", None),
        Op(2, 6 * S + 50, "nemesis:0", OK, "partition", {"params": {"shape": "split"}, "nodes": ["n2"], "pairs": [["n2", "n1"]]}),
        Op(3, 7 * S, "nemesis:1", INVOKE, "clock", clock),
        Op(4, 7 * S + 5, "nemesis:1", OK, "clock", {**clock, "nodes": ["n3"]}),
        Op(5, 8 * S, "nemesis:2", INVOKE, "kill", {}),
        Op(6, 8 * S + 1, "nemesis:2", FAIL, "kill", {"nodes": ["n1"]}),
        Op(7, 8 * S + 250_000_000, "nemesis:0", INVOKE, "heal", {"of": 0}),
        Op(8, 8 * S + 250_000_100, "nemesis:0", OK, "heal", {"of": 0}),
        Op(9, 20 * S, "nemesis", INVOKE, "heal", {"of": "all"}),
        Op(10, 20 * S, "nemesis", OK, "heal", {"of": "all"}),
    ]
    text = schedule.recorded(ops, 5 * S)
    assert tomllib.loads(text)["line"] == [
        {"at": "1s", "fault": "partition", "target": ["n2"], "shape": "custom", "pairs": [["n2", "n1"]], "for": "2250ms"},
        {"at": "2s", "fault": "clock", "target": ["n3"], "offset": "-1250ms", "for": "13s"},
    ]
    again = driver(tmp_path, text).lines
    assert [(line.fault, line.at, line.target, line.lasts) for line in again] == [
        ("partition", (1.0,), ["n2"], 2.25),
        ("clock", (2.0,), ["n3"], 13.0),
    ]
    assert again[1].params == {**clock["params"], "back_after": 0, "real": False}


def test_recorded_link_faults_keep_parameters_and_sampled_values(tmp_path):
    schedule = driver(tmp_path, nemesis=["delay", "loss"])
    request = {"line": 0, "target": "one", "params": {"delay": 0.2, "jitter": 0.01, "direction": "both", "pairs": []}}
    sampled = {"line": 1, "target": "one", "params": {"chance": 0.3}}
    ops = [
        Op(0, 6 * S, "nemesis:0", INVOKE, "delay", request),
        Op(1, 6 * S + 50, "nemesis:0", OK, "delay", {**request, "nodes": ["n2"], "pairs": [["n2", "n1"]]}),
        Op(2, 7 * S, "nemesis:1", INVOKE, "loss", sampled),
        Op(3, 7 * S + 5, "nemesis:1", OK, "loss", {**sampled, "nodes": ["n3"], "evidence": {"replay": {"correlation": 0.5}}}),
        Op(4, 8 * S, "nemesis:0", INVOKE, "heal", {"of": 0}),
        Op(5, 9 * S, "nemesis:0", OK, "heal", {"of": 0}),  # a heal that takes a second: the fault had ended before
    ]
    text = schedule.recorded(ops, 5 * S)
    assert tomllib.loads(text)["line"] == [
        {"at": "1s", "fault": "delay", "target": ["n2"], "delay": "200ms", "pairs": [["n2", "n1"]], "for": "2s"},
        {"at": "2s", "fault": "loss", "target": ["n3"], "chance": 0.3, "correlation": 0.5},
    ]
    assert [line.params["pairs"] for line in driver(tmp_path, text).lines] == [[["n2", "n1"]], []]


def test_faults_are_recorded_in_start_order_including_unknown_outcomes(tmp_path):
    schedule = driver(tmp_path, nemesis=["restart", "pause"])
    slow, quick = {"line": 0, "target": "one", "params": {}}, {"line": 1, "target": "minority", "params": {}}
    ops = [
        Op(0, 6 * S, "nemesis:0", INVOKE, "restart", slow),
        Op(1, 7 * S, "nemesis:1", INVOKE, "pause", quick),
        Op(2, 7 * S + 5, "nemesis:1", INFO, "pause", quick, "the cluster was lost"),
        Op(3, 8 * S, "nemesis:0", OK, "restart", {**slow, "nodes": ["n2"]}),
    ]
    assert [(line["at"], line["fault"], line["target"]) for line in tomllib.loads(schedule.recorded(ops, 5 * S))["line"]] == [
        ("1s", "restart", ["n2"]),
        ("2s", "pause", "minority"),
    ]
