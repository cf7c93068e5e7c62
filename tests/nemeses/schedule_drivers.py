"""Creates schedule drivers for tests."""

from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.nemesis.schedule import ScheduleCluster, ScheduleRequest
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.nemeses.schedule.driver import ScheduleDriver

NODES = ["n1", "n2", "n3", "n4", "n5"]


def make_driver(**fields):
    cluster = {name: fields.pop(name) for name in ScheduleCluster._fields if name in fields}
    return ScheduleDriver(ScheduleRequest(**fields), ScheduleCluster(**cluster))


def driver(tmp_path, text="", **changes):
    path = tmp_path / "schedule.toml"
    path.write_text(text)
    plan = {"nemesis": [], "interval_s": 10.0, "seed": 7, "failover_s": 2.0, "time_limit_s": 30.0, "nodes": NODES, **changes}
    return make_driver(schedule=str(path) if text else "", **plan)


def default(lacking=(), **changes):
    effects = {find("faults", name).effect for name in list_registered("faults")}
    mechanisms = {effect: Mechanism(effect, "m", works=effect not in lacking, why="no") for effect in effects}
    fields = {"failover_s": 1.0, "time_limit_s": 30.0, "nodes": NODES[:3], "elections": True, "mechanisms": mechanisms, **changes}
    return make_driver(nemesis=["default"], **fields)


S = 1_000_000_000
