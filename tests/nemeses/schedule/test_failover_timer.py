"""The failover time that episodes measure."""

from splitbrain.harness.core.op import Op
from splitbrain.nemeses.schedule.tempo import FailoverTimer
from tests.nemeses.schedule_drivers import S


def test_a_failover_includes_the_time_of_a_slow_injection():
    timer = FailoverTimer()
    for index, (type_, at_s) in enumerate([("invoke", 1), ("ok", 3)]):
        timer.observe(Op(index=index, time=at_s * S, type=type_, process="nemesis", f="kill", value={"target": "primary"}))
    timer.note_new_primary(4 * S)
    assert timer.median_s == 3
