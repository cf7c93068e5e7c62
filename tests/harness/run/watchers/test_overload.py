"""The load of the machine: measuring it, choosing the number of copies from it, and keeping it out of verdicts."""

import pytest

from splitbrain.checkers.availability import Availability
from splitbrain.checkers.not_recovered import NotRecovered
from splitbrain.checkers.unexpected_exit import UnexpectedExit
from splitbrain.harness.core.decisions.overload import CPU, MEMORY, describe_overload
from splitbrain.harness.core.util import machine_load
from splitbrain.harness.core.util.machine_load import CpuLoad, CpuMeter
from splitbrain.harness.experiments.search.capacity import Capacity, Sample
from splitbrain.harness.run.watchers.overload_watcher import lacks_cpu
from testkit.checkers.histories_availability import REFUSE, SimulatedRun, to_ns

GB = 1 << 30
CGROUP_V2 = {"self/cgroup": "0::/a/b", "a/b/cpu.max": "max 100000", "a/cpu.max": "50000 100000", "a/cpu.stat": "usage_usec {}"}
CGROUP_V1 = {
    "self/cgroup": "2:cpu,cpuacct:/not/visible",
    "cpu/cpu.cfs_quota_us": "50000",
    "cpu/cpu.cfs_period_us": "100000",
    "cpuacct/cpuacct.usage": "{}000",
}


@pytest.mark.parametrize(("files", "of_quota"), [({}, 0), (CGROUP_V1, 0.8), (CGROUP_V2, 0.8)])
def test_the_load_is_measured_on_the_usable_cores_and_against_the_quota(tmp_path, monkeypatch, files, of_quota):
    def advance_to(second):
        stat = f"cpu0 {25 * second} 0 0 {75 * second} 0 0 0 0\ncpu1 0 0 0 {100 * second} 0 0 0 0\nprocs_running 7"
        for name, text in {"stat": stat, **files}.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text.format(400_000 * second))
        monkeypatch.setattr(machine_load.time, "monotonic", lambda: second)

    monkeypatch.setattr(machine_load.os, "sched_getaffinity", lambda pid: {0}, raising=False)
    assert CpuMeter(tmp_path, tmp_path).measure() is None
    advance_to(1)
    meter = CpuMeter(tmp_path, tmp_path)
    advance_to(3)
    assert meter.measure() == pytest.approx((0.25, of_quota, 3))


@pytest.mark.parametrize(("load", "expected"), [((1, 0, 1), False), ((0.7, 0, 5), False), ((1, 0, 5), True), ((0.1, 1, 0), True)])
def test_overload_is_a_queue_for_the_cores_or_a_spent_quota(load, expected):
    assert lacks_cpu([CpuLoad(*load)]) is expected


def simulate_search(cost, run_bytes=0, others=lambda second: 0.0, run_s=120):
    """Return the number of runs in each of 600 seconds. A copy takes 5 s of all the CPU, and then waits 15 s for its health checks."""
    capacity, ages, counts = Capacity(16, [16 * GB]), [], []
    for second in range(600):
        ages = [age + 1 for age in ages if age < run_s]
        loaded = sum(age > 20 for age in ages)
        busy = min(1.0, others(second) + cost * loaded + sum(age <= 5 for age in ages))
        capacity.add(Sample(len(ages), loaded, busy, [16 * GB - run_bytes * loaded]))
        while capacity.admit_run(len(ages)):
            ages.append(0)
        counts.append(len(ages))
    return counts


@pytest.mark.parametrize(("cost", "fitting"), [(0.9, 1), (0.4, 2), (0.25, 3), (0.12, 7)])
def test_the_runs_fill_the_cpu_before_the_first_one_ends_and_never_overfill_it(cost, fitting):
    counts = simulate_search(cost)
    assert counts[110] == max(counts) == fitting and min(counts) == 1


def test_short_runs_overlap_too():
    assert max(simulate_search(0.1, run_s=35)) >= 3


def test_memory_limits_the_runs():
    assert max(simulate_search(0.01, run_bytes=5 * GB)) == 2


def test_the_search_gives_way_to_other_programs():
    counts = simulate_search(0.25, others=lambda second: 0.7 if second > 100 else 0.0)
    assert (counts[100], counts[-1]) == (3, 1)


def refuse_between(start, end, **options):
    run = SimulatedRun(**options).inject("kill", 5, 15, nodes=["n1"])
    return run.add_load(lambda at, node, f, value: REFUSE if start <= at < end else None)


def judge(checker, run, overload, lacks=CPU, max_outage=""):
    history, context = run.emit(overload[1], "overloaded", since=to_ns(overload[0]), lacks=lacks).finish()
    context.max_outage = max_outage
    assert describe_overload(context.log)
    return checker().check(history, context).valid


@pytest.mark.parametrize(
    ("overload", "limit", "valid"), [((6, 10), "8s", "unknown"), ((6, 10), "5s", False), ((0, 4), "8s", False), ((6, 10), "12s", True)]
)
def test_an_outage_is_too_long_only_if_it_is_so_without_the_overload(overload, limit, valid):
    assert judge(Availability, refuse_between(5, 15), overload, max_outage=limit) == valid


@pytest.mark.parametrize(("overload", "valid"), [((16, 80), "unknown"), ((0, 16), False)])
def test_recovery_is_not_judged_on_an_overloaded_machine(overload, valid):
    run = refuse_between(5, 15).emit(80, "not-recovered", node="n1", waited_s=60, says="starting")
    assert judge(NotRecovered, run, overload) == valid
    assert judge(Availability, refuse_between(5, 1000), overload) == valid


@pytest.mark.parametrize(
    ("code", "lacks", "at", "valid"),
    [(137, MEMORY, 11, "unknown"), (1, MEMORY, 11, False), (137, CPU, 11, False), (137, MEMORY, 20, False)],
)
def test_a_kill_for_lack_of_the_machines_memory_is_no_finding(code, lacks, at, valid):
    run = refuse_between(5, 15).emit(at, "unexpected-exit", node="n2", code=code)
    assert judge(UnexpectedExit, run, (6, 10), lacks) == valid
