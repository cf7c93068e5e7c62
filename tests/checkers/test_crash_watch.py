"""A run in progress hears of each crash once."""

from splitbrain.checkers.crash_watch import CrashWatch
from splitbrain.harness.core.events.collection import Events
from testkit.checkers.histories_availability import SimulatedRun, to_ns


def test_each_kind_of_crash_is_told_once_unless_a_fault_allows_it(tmp_path):
    run = SimulatedRun().emit(0, "start", wall_ns=0).emit(12, "unexpected-exit", node="n2", code=3)
    run.emit(15, "may-exit", token="power", nodes=["n1"], for_good=False).finish()
    log = tmp_path / "logs/n1/service.log"
    log.parent.mkdir(parents=True)
    watch = CrashWatch(tmp_path)

    def poll(at, line):
        with log.open("a") as file:
            file.write(f"00:00:{at:06.3f} {line}\n")
        return watch.poll(Events(event for event in run.events if event["time"] <= to_ns(at)))

    assert poll(3, "ready") == []
    (headline,) = poll(5, "Segmentation fault")
    assert headline.startswith("n1") and "Segmentation fault" in headline
    assert poll(9, "Segmentation fault") == []
    (headline,) = poll(13, "ready")
    assert headline.startswith("n2")
    assert poll(16, "Bus error") == []
