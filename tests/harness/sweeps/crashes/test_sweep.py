"""A sweep tries its cases cheapest first, and accounts for every one."""

from splitbrain.harness.core.decisions.sweep import Case, Coverage, Missed, Sweep


async def test_cheap_cases_go_first_and_optional_ones_last():
    sweep, tried = Sweep(), []
    sweep.add([Case("fsync", "crash", 2, None), Case("fsync", "error", 1, None), Case("rename", "error", 1, None)])

    async def attempt(case, earlier):
        tried.append((case.point, case.fault, earlier))
        if len(tried) == 1:
            sweep.add([Case("fsync", "twice", 0, None, optional=True)])
        return "it did not occur" if case.point == "rename" else ""

    await sweep.run(attempt, lambda case: True)
    assert tried == [("fsync", "error", 0), ("rename", "error", 0), ("rename", "error", 1), ("fsync", "crash", 0), ("fsync", "twice", 0)]
    assert sweep.measure_coverage("") == Coverage(2, 1, 3, 2, [Missed("rename", "error", "it did not occur")], [], 1, 1)


async def test_cases_without_time_are_listed():
    sweep = Sweep()
    sweep.add([Case("a", "error", 1, None), Case("b", "crash", 2, None)])

    async def attempt(case, earlier):
        return ""

    await sweep.run(attempt, lambda case: case.cost < 2)
    assert sweep.measure_coverage("no time") == Coverage(2, 1, 2, 1, [], [Missed("b", "crash", "no time")])
