"""Waits end early only on evidence. These are whole runs against a fake system with a failover time of 10 s, in virtual time."""

import time
from functools import partial
from types import SimpleNamespace

import pytest

from splitbrain.harness.core.decisions.readiness import await_recovery
from splitbrain.harness.core.protocols.cluster import ClusterDefaults
from splitbrain.harness.core.protocols.optional import with_defaults
from splitbrain.harness.core.protocols.target import Target
from testkit import virtual_time
from tests.harness.lagging_database import NODES
from tests.harness.run.failing_over import FailingOver, PartitioningBackend, run_faults


class Syncing(FailingOver):
    """n3 lags until `lags_s` after the heal."""

    lags_s = 0.0

    async def in_sync(self, access):
        return None if access.node.name != "n3" or access.site.plane.is_healed_for(self.lags_s) else "it is behind"


@pytest.fixture(autouse=True)
def allow_single_heals(monkeypatch):
    async def undo(backend, token):
        backend.done.append(time.monotonic())
        return {"exercised": True, "in_place": True}

    monkeypatch.setattr(PartitioningBackend, "undo", undo, raising=False)


def run(folder, schedule, time_limit, **members):
    (folder / "drill.toml").write_text(schedule)
    target = type("System", (Syncing,), members)
    return virtual_time.run(partial(run_faults, folder, target, failover_s=10, time_limit=time_limit, schedule=str(folder / "drill.toml")))


async def answer_wrongly(target, access):
    return True


async def never_serve(access):
    return "no leader"


async def stay(target, site):
    return ["n1"]


async def hand_over(target, site):
    return ["n1"] if site.plane.cut_at is None else ["n2"]


async def lead_groups(target, site):
    return {group: await hand_over(target, site) for group in "ab"}


CUT = '[[line]]\nname = "cut"\nat = 1\nfault = "partition"\ntarget = "n1"\n'
SETTLING = {
    "recovered at once": ({}, 3),
    "the target's minimum": ({"settle_s": 9.0}, 9),
    "no in_sync": ({"in_sync": Target.in_sync}, 20),
    "a broken in_sync": ({"in_sync": answer_wrongly}, 20),
    "a late replica": ({"lags_s": 8.0}, 9),
    "a replica that needs all of the settling and most of the final wait": ({"lags_s": 48.0}, 48),
    "a deposed primary that has yet to roll back": ({"steps_down_s": 12.0}, 13),
    "the struck primary may yet be replaced": ({"primaries": stay}, 11),
    "the primary is unknown": ({"primaries": Target.primaries}, 11),
    "only one group is followed": ({"primaries": lead_groups}, 20),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", SETTLING)
def test_settling_lasts_until_there_is_evidence(tmp_path, case):
    members, seconds = SETTLING[case]
    _, events = run(tmp_path, CUT, 2, **members)
    phases = {event["phase"]: event["time"] / 1e9 for event in events if "phase" in event}
    assert seconds - 0.2 <= phases["final"] - phases["settle"] <= seconds + 2


@pytest.mark.slow
@pytest.mark.parametrize(("members", "seconds"), [({"primaries": hand_over}, 1), ({}, 5)], ids=["one primary", "two primaries"])
def test_a_fault_lingers_until_the_only_primary_has_served(tmp_path, members, seconds):
    (fault,), _ = run(tmp_path, CUT + 'until = "primary-changed"\nlinger = "0.5T or served"\n', 8, **members)
    assert seconds - 0.3 <= (fault.end - fault.start) / 1e9 <= seconds + 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("members", "seconds"), [({"primaries": hand_over}, 0), ({"lags_s": 3.0}, 3), ({"ready_s": 3.0}, 3), ({"in_sync": Target.in_sync}, 6)]
)
def test_a_line_waits_until_the_nodes_have_recovered(tmp_path, members, seconds):
    second = '[[line]]\nwhen = "cut ends"\nafter = "0.6T or recovered"\nfault = "partition"\ntarget = "n3"\n'
    (first, then), _ = run(tmp_path, CUT + "for = 1\n" + second, 9, **members)
    assert seconds - 0.1 <= (then.start - first.end) / 1e9 <= seconds + 1.2


@pytest.mark.costly
def test_readiness_can_show_recovery_without_replacing_the_final_wait(tmp_path):
    second = '[[line]]\nwhen = "cut ends"\nafter = "0.6T or recovered"\nfault = "partition"\ntarget = "n3"\n'
    members = {"in_sync": Target.in_sync, "is_current_when_ready": True, "ready_s": 3.0}
    (first, then), events = run(tmp_path, CUT + "for = 1\n" + second, 9, **members)
    assert 2.9 <= (then.start - first.end) / 1e9 <= 4.2
    assert all(event["how"] != "in_sync" for event in events if event["event"] == "final-reads")


@pytest.mark.parametrize(("exited", "back_s", "waited_s"), [(["n1", "n2"], 99, 5), (["n1"], 99, 40), (["n1", "n2"], 3, 40)])
def test_recovery_is_given_up_once_most_nodes_have_exited_for_good(monkeypatch, exited, back_s, waited_s):
    monkeypatch.setenv("SPLITBRAIN_SLOWDOWN", "1")

    async def recover():
        begun = time.monotonic()

        async def status(node):
            return SimpleNamespace(running=node not in exited or time.monotonic() - begun > back_s, exit_code=1)

        target = SimpleNamespace(options={}, opt={"ready_timeout": 40}, ready=never_serve)
        cluster = with_defaults(SimpleNamespace(nodes=NODES, status=status), ClusterDefaults)
        accesses = {node.name: SimpleNamespace(node=node) for node in NODES}
        return await await_recovery(target, cluster, accesses.get, SimpleNamespace(emit=print), grace_s=5)

    assert [each.waited_s for each in virtual_time.run(recover)] == pytest.approx([waited_s] * 3, abs=1)
