"""Which schedules have an end, and when it is reached."""

import pytest

from splitbrain.harness.core.generators.core import PENDING, Context
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.checker_spec import Require
from splitbrain.nemeses.kill import Kill
from splitbrain.nemeses.schedule.ending import ScheduleEnd, is_finite
from splitbrain.nemeses.schedule.generator import schedule_generator, thread_name
from splitbrain.nemeses.schedule.line import ScheduleContext
from splitbrain.nemeses.schedule.schedule_file import read_lines

SECOND, LIMIT_S = 10**9, 300
FIRST = {"name": "a", "at": 1, "for": 2}


def parse(*tables):
    return read_lines([{"fault": "kill", **table} for table in tables], "", ScheduleContext({"kill": Kill()}, 1.0, LIMIT_S, ["n1", "n2"]))


@pytest.mark.parametrize(
    ("table", "expected"),
    [
        ({"when": "a ends"}, True),
        ({"when": "ops acknowledged > 5"}, True),
        ({"when": "ops acknowledged > 5 since a ends"}, True),
        ({"every": 5, "times": 3}, True),
        ({"every": 5, "until": "50s"}, True),
        ({"when": "primary-changed", "times": 1}, True),
        ({"every": 5}, False),
        ({"when": "primary-changed"}, False),
        ({"when": "heal"}, False),
        ({"name": "b", "when": ["a ends", "b ends"]}, False),
    ],
)
def test_a_schedule_is_finite_unless_a_line_can_repeat_without_end(table, expected):
    assert is_finite(parse(FIRST, {**table, "for": 1}), LIMIT_S) is expected


def find_end_s(tables, outcome="ok"):
    """Play the lines beside one client operation a second, of which a verdict needs three."""
    lines = parse(*tables)
    end = ScheduleEnd(schedule_generator(lines, frozenset(), 0, LIMIT_S * SECOND), [Require("add", min_ok=3)], 30 * SECOND)
    generator, threads = end.follow(), tuple(map(thread_name, range(len(lines))))
    for second in range(LIMIT_S + 1):
        now = second * SECOND
        context = Context(now, frozenset(threads), threads, {thread: thread for thread in threads}, 0)
        generator = generator.update(context, Op(0, now, 0, outcome, "add", 1))
        while (answer := generator.op(context))[0] is not PENDING and answer[0].time <= now:
            op, generator = answer
            generator = generator.update(context, op).update(context, Op(0, now, op.process, "ok", op.f, op.value))
        if end.is_reached(now):
            return second
    return None


@pytest.mark.parametrize(
    ("tables", "expected_s"),
    [
        ([FIRST], 6),
        ([FIRST, {"when": "a ends", "after": 50, "for": 7}], 63),
        ([FIRST, {"when": "ops acknowledged > 9 since a ends", "for": 1}], 17),
        ([FIRST, {"when": "ops acknowledged > 99 since a ends", "for": 1}], 107),
        ([FIRST, {"when": "ops acknowledged > 99", "for": 1}], 103),
        ([{"at": 1, "until": "ops acknowledged > 99"}], 104),
        ([FIRST, {"when": "primary-changed", "times": 1, "for": 1}], LIMIT_S),  # it never happens
        ([FIRST, {"when": "primary-changed", "until": "60s", "for": 1}], 61),
        ([FIRST, {"when": "before fsync", "times": 1, "for": 1, "optional": True}], 33),
        ([FIRST, {"when": "before fsync since a ends within 50s", "times": 1, "for": 1}], 54),
        ([{"name": "a", "at": 1}, {"when": "a ends", "for": 1}], 31),  # it cannot happen
        ([{"at": 1}], 31),
        ([{"at": 1, "for": 400}], LIMIT_S),
    ],
)
def test_the_end(tables, expected_s):
    assert find_end_s(tables) == expected_s


def test_successes_are_not_awaited_for_ever():
    assert find_end_s([FIRST], "fail") == 33
