"""Tests that all links move to the fallback mechanism when netem refuses a configuration, and that nothing half-installed remains.

A stand-in refuses what Linux refuses, with the same message (net/sched/sch_netem.c, check_netem_in_tree). The real netem is tested too
where it is available.
"""

import re
import subprocess

import pytest

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.nemeses.agent.network.ports import Port
from splitbrain.nemeses.agent.quality import netem_preflight
from splitbrain.nemeses.agent.quality.netem import Netem
from splitbrain.nemeses.agent.quality.netem_fallback import NetemWithFallback
from splitbrain.nemeses.agent.quality.quality import Quality
from splitbrain.nemeses.agent.quality.userspace import DegradedLink
from splitbrain.nemeses.agent.undo.ledger import Ledger
from testkit.nemeses.lab import NET, Lab, needs_lab
from testkit.nemeses.link_talk import EchoServer, measure_link
from tests.nemeses.host_lab import Hosts, HostsWithFakeNetem, LabWithFakeNetem

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

PORT = Port("veth1", 4, b"")
ONE, TWO = ("198.18.0.1", "198.18.0.9"), ("198.18.0.2", "198.18.0.9")
SLOW, DOUBLE = DegradedLink(Quality(delay_ms=100), PORT, PORT), DegradedLink(Quality(duplicate=0.5), PORT, PORT)


class FakeNetem:
    """A fake netem that accepts a single pair, or several that do not duplicate."""

    mechanism = "netem"

    def __init__(self):
        self.now, self.seen = {}, 0

    def set_degraded(self, worse):
        if len(worse) > 1 and any(each.quality.duplicate for each in worse.values()):
            raise OSError("cannot mix")
        self.now = dict(worse)

    def counts(self):
        return {pair: {"seen": self.seen} for pair in self.now}

    def tick(self):
        pass


class FakeFallback(FakeNetem):
    mechanism = "userspace"

    def set_degraded(self, worse):
        self.now = dict(worse)


def test_fallback_keeps_all_links_until_none_is_degraded():
    netem, second = FakeNetem(), FakeFallback()
    both = NetemWithFallback(netem, second, "")
    both.set_degraded({ONE: SLOW})
    netem.seen = 7
    both.set_degraded({ONE: SLOW, TWO: DOUBLE})
    assert (netem.now, second.now, both.mechanism) == ({}, {ONE: SLOW, TWO: DOUBLE}, "userspace")
    second.seen = 2
    assert both.counts() == {ONE: {"seen": 9}, TWO: {"seen": 2}}  # what netem had counted still counts
    both.set_degraded({ONE: SLOW})
    assert (netem.now, second.now) == ({}, {ONE: SLOW})  # links do not switch mechanisms without need
    both.set_degraded({})
    both.set_degraded({TWO: DOUBLE})
    assert (netem.now, second.now, both.mechanism) == ({TWO: DOUBLE}, {}, "netem") and both.counts() == {TWO: {"seen": 7}}


@pytest.mark.parametrize(("kbit", "has_fallback", "mechanism"), [(12, True, "userspace"), (20_000, True, "netem"), (12, False, "netem")])
def test_a_low_rate_goes_to_the_mechanism_that_counts_bytes(kbit, has_fallback, mechanism):
    both = NetemWithFallback(FakeNetem(), FakeFallback() if has_fallback else None, "")
    both.set_degraded({ONE: DegradedLink(Quality(rate_kbit=kbit), PORT, PORT)})
    assert both.mechanism == mechanism


def test_refusal_without_a_fallback_is_reported_and_leaves_nothing():
    netem = FakeNetem()
    both = NetemWithFallback(netem, None, "packet sockets: Operation not permitted")
    with pytest.raises(OSError, match=r"rejects this combination of link faults \(cannot mix\), and there is no fallback: packet sockets"):
        both.set_degraded({ONE: SLOW, TWO: DOUBLE})
    assert netem.now == {}


def test_both_reasons_are_reported_if_both_mechanisms_refuse():
    netem, second = FakeNetem(), FakeFallback()
    second.set_degraded = lambda worse: (_ for _ in ()).throw(OSError("no sockets")) if worse else None
    with pytest.raises(OSError, match="cannot mix; no sockets"):
        NetemWithFallback(netem, second, "").set_degraded({ONE: SLOW, TWO: DOUBLE})


REAL = {"netem-here": Lab, "netem-of-hosts": Hosts}
STAND_INS = {"ports-here": LabWithFakeNetem, "hosts-of-their-own": HostsWithFakeNetem}


@pytest.fixture(params=[*STAND_INS, *REAL])
async def lab(request):
    if request.param in REAL and (why := netem_preflight.netem_unavailable_reason(Netem("try", Ledger()))):
        pytest.skip(why)
    made = {**STAND_INS, **REAL}[request.param]()
    made.enter = {name: ["nsenter", "--net=" + made.netns(name)] for name in ("n1", "n2", "n3", "home")}
    made.plane = AgentBackend(made, lambda event: None, lambda line: None)
    with EchoServer(made.enter["n2"], NET + "2"):
        await made.plane.open()
        yield made
        await made.plane.close()
    assert queues(made) == []
    made.close()


def queues(lab):
    """Return our qdiscs in all of the lab's namespaces."""
    found = [subprocess.run([*each, "tc", "qdisc", "show"], capture_output=True, text=True).stdout for each in lab.enter.values()]
    return [line for each in found for line in each.splitlines() if re.search("htb|pfifo |tbf|netem", line)]


@pytest.mark.slow
@needs_lab
async def test_duplication_works_beside_a_rate_limited_link(lab):
    there, other = [("n1", "n2")], [("n1", "n3") if isinstance(lab, Hosts) else ("n3", "n2")]
    slow = await lab.plane.shape("1", there, rate_kbit=20_000)
    assert slow["in_place"] and slow["mechanism"].startswith("netem") and queues(lab), slow
    double = await lab.plane.shape("2", other, duplicate=0.5)
    assert double["in_place"], double
    if type(lab) in STAND_INS.values() or double["mechanism"].startswith("userspace"):  # some kernels take them all
        assert double["mechanism"].startswith("userspace") and queues(lab) == []
    assert 14_000 < measure_link(lab.enter["n1"], NET + "2", "bulk", 2_500_000)["kbit"] < 21_000
    assert (await lab.plane.undo("2"))["in_place"]
    slow = await lab.plane.undo("1")
    assert slow["in_place"] and slow["exercised"], slow
    assert measure_link(lab.enter["n1"], NET + "2", "bulk", 1_000_000)["kbit"] > 50_000


def test_a_ledger_forgets_a_port_that_refused(monkeypatch):
    """The ledger must list only queues that may exist, not those that were already removed."""
    from splitbrain.nemeses.agent.quality import netem

    there: list[str] = []

    def tc(lines):
        for line in lines:
            if "duplicate" in line:
                raise OSError("tc: Error: netem: cannot mix duplicating netems with other netems in tree.")
            there[:] = [] if " del " in line else [*there, line]

    monkeypatch.setattr(netem, "_run_tc", tc)
    monkeypatch.setattr(netem, "_list_qdiscs", lambda port: [{"handle": netem.root_handle("run")}] if there else [])
    ledger = Ledger()
    made = netem.Netem("run", ledger)
    made.set_degraded({ONE: SLOW})
    assert there and ("netem", "veth1") in ledger.changes
    with pytest.raises(OSError, match="cannot mix"):
        made.set_degraded({ONE: SLOW, TWO: DOUBLE})
    assert there == [] and ledger.changes == {}
    made.set_degraded({ONE: SLOW})  # the queue is created again, not assumed to exist
    assert there and made.counts().keys() == {ONE}
