"""Tests quorum_store's time patterns on real nodes with skewed clocks, and interval agreement against its definition."""

import asyncio
import json
import os
import random
import re
import signal
import time
from itertools import combinations, pairwise

import pytest

from splitbrain.harness.core.errors import Definite, UsageError
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.harness.core.settings.options import read_options
from splitbrain.nemeses.agent.clock import vdso
from splitbrain.targets.quorum_runtime.intervals import Interval, agreed_interval
from splitbrain.targets.quorum_store import QuorumStore
from splitbrain.targets.quorum_store.client import PORT
from splitbrain.targets.quorum_store.node.lines import DRIFT, Timeline
from testkit.lab import Lab, LoopbackSite

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

LWW = {"mode": "lww", "r": 2, "w": 2, "read_repair": "blocking"}
LOCKS = {"mode": "paxos", "lease": 0.4}
STOPPED = (
    "import os, runpy, signal, sys; os.kill(os.getpid(), signal.SIGSTOP); del sys.argv[0]; runpy.run_path(sys.argv[0], {}, '__main__')"
)


@pytest.fixture
async def lab(tmp_path, request):
    made = Lab(QuorumStore, LoopbackSite(tmp_path, 3), **request.param)
    made.start()
    try:
        await made.ready()
        yield made
    finally:
        made.kill()


def with_options(base, **options):
    return pytest.mark.parametrize("lab", [{**base, **options}], indirect=True)


def skew(lab, node, seconds):
    """Set the node's wall clock this many seconds ahead."""
    vdso.install_patch(lab.processes[node].pid, vdso.Params(offset=round(seconds * 1e9)), 1)


def restart_skewed(lab, seconds, *names):
    """Restart these nodes with clocks that are this many seconds ahead from their very start."""
    service = lab.target.service

    def stopped(node, site):
        made = service(node, site)
        *python, start, config, patterns = made.argv
        return made._replace(argv=[*python, "-c", STOPPED, start, config, patterns])

    lab.kill(*names)
    lab.target.service = stopped
    lab.start(*names)
    lab.target.service = service
    for name in names:
        os.waitid(os.P_PID, lab.processes[name].pid, os.WSTOPPED)
        skew(lab, name, seconds)
        lab.signal(name, signal.SIGCONT)


async def until(true, within_s=10.0):
    """Wait until the condition holds."""
    end = time.monotonic() + within_s
    while not await true():
        assert time.monotonic() < end, "it did not come true"
        await asyncio.sleep(0.01)


async def raw(lab, node, request):
    reader, writer = await asyncio.open_connection(lab.site.listen(lab.site.nodes[int(node[1:]) - 1]), PORT)
    writer.write(json.dumps({"id": 1, **request}).encode() + b"\n")
    answer = json.loads(await reader.readline())
    writer.close()
    return answer


def test_agreed_interval_spans_the_points_that_enough_intervals_share():
    met = 0
    for seed in range(2000):
        rng = random.Random(seed)
        given = [Interval(low, low + rng.randint(0, 5)) for low in (rng.randint(0, 12) for _ in range(rng.randint(1, 6)))]
        need = rng.randint(1, len(given))
        shared = [(max(i.low for i in some), min(i.high for i in some)) for some in combinations(given, need)]
        shared = [(low, high) for low, high in shared if low <= high]
        want = Interval(min(low for low, _ in shared), max(high for _, high in shared)) if shared else None
        assert agreed_interval(given, need) == want, (given, need)
        met += want is not None
    assert 500 < met < 1900


def test_round_trips_bound_the_offset_and_the_shortest_is_kept():
    ours, kept = Timeline(), 0
    for seed in range(500):
        rng = random.Random(seed)
        ahead, seen, widths, sent = rng.uniform(-2, 2), None, [], time.monotonic() - 10
        for _ in range(5):
            there, back = rng.expovariate(10), rng.expovariate(10)
            told = {"line": ours.start + sent + there + ahead, "jumped": rng.uniform(-1, 1), "epoch": 1}
            seen = ours.measure(told, sent, sent + there + back, seen)
            widths.append(there + back)
            assert seen.line.now().low <= ahead <= seen.line.now().high
            assert seen.line.now().width() <= min(widths) + 2 * DRIFT * 20
            assert seen.clock().low <= ahead + told["jumped"] <= seen.clock().high
            sent += there + back
        kept += any(later > earlier for earlier, later in pairwise(widths))
        anew = ours.measure({**told, "epoch": 2}, sent - 1, sent, seen)
        assert anew.line.now().width() >= 1, "another start is another line"
    assert kept > 300


async def wait_until_writable(lab, *names):
    """Wait until these nodes have compared their clocks and accept writes, without any client's measurement."""

    async def taken():
        answers = [await raw(lab, name, {"op": "write", "key": "k", "value": 1}) for name in names]
        return all("value" in answer for answer in answers)

    await until(taken)


@pytest.mark.slow
@with_options(LWW, skew_bound=0.05, skew_refuse=True)
async def test_node_refuses_its_clock_as_soon_as_it_is_wrong(lab):
    first, second = await lab.client("n1"), await lab.client("n2")
    await wait_until_writable(lab, "n1", "n2")
    for wrong, says in ((0.5, r"\+0\.[45]"), (-0.5, r"-0\.[45]")):
        skew(lab, "n1", wrong)
        refused = await raw(lab, "n1", {"op": "write", "key": "k", "value": 2})
        assert refused["definite"] and re.match(f"this node's clock is {says}.* the limit is 0.05 s", refused["error"]), refused
        assert await first.read("k") == 1
        with pytest.raises(Definite, match=f"the clock of n1 is {says}.* not sent"):
            await first.write("k", 2)
        await second.write("k", 1)

        async def seen(wrong=wrong):
            shown = (await second.status())["clocks"]["n1"]
            return shown and abs(shown[0] - wrong * 1e3) < 60 and "alarm: the clock of n1" in lab.log("n2")

        await until(seen)
    vdso.remove_patch(lab.processes["n1"].pid)
    await first.write("k", 3)
    await until(lambda: asyncio.sleep(0, "the clock of n1 is right again" in lab.log("n2")))
    wrong_clock = "not two numbers of seconds"
    for nonsense, says in (([1], wrong_clock), ([0, "1"], wrong_clock), (7, wrong_clock), ([0, float("nan")], "this is not JSON")):
        assert says in (await raw(lab, "n1", {"op": "read", "key": "k", "clock": nonsense}))["error"]


@pytest.mark.slow
@with_options(LWW, skew_bound=0.05, skew_refuse=True)
async def test_clients_detect_a_majority_skewed_from_the_start_and_tolerate_slow_links(lab):
    await wait_until_writable(lab, "n1", "n2")
    near, far = await lab.client("n1"), await lab.client("n1")
    line = far._line

    async def late():
        answer = await line()
        await asyncio.sleep(0.2)
        return answer

    far._line = late
    for value in (2, 3):
        await far.write("k", value)
    assert far.clock.offset(0).width() > 0.2 and await near.read("k") == 3

    restart_skewed(lab, 1.0, "n1", "n2")
    await lab.ready()
    await wait_until_writable(lab, "n1", "n2")  # they agree with each other
    near = await lab.client("n1")
    with pytest.raises(Definite, match=r"the clock of n1 is \+(0\.9|1\.0).* from this client's, the limit is 0.05 s: .* not sent"):
        await near.write("k", 4)
    assert await near.read("k") == 1
    shown = await near.status()
    assert abs(shown["clocks"]["n1"][0]) < 50 and 900 < shown["clock_by_clients"][0] < 1000 < shown["clock_by_clients"][1]
    await until(lambda: asyncio.sleep(0, re.search("alarm: the clock of n1 is .* from its clients' time", lab.log("n1"))))


@pytest.mark.slow
@pytest.mark.parametrize(("lab", "wins"), [({**LWW}, "earlier"), ({**LWW, "uncertainty": 0.06}, "later")], indirect=["lab"])
async def test_commit_wait_orders_a_write_before_later_ones(lab, wins):
    skew(lab, "n1", 0.05)
    skew(lab, "n2", -0.05)
    await (await lab.client("n1")).write("k", "earlier")
    await (await lab.client("n2")).write("k", "later")
    assert await (await lab.client("n3")).read("k") == wins


@pytest.mark.slow
@pytest.mark.parametrize(("lab", "two"), [({**LOCKS}, True), ({**LOCKS, "lease_margin": 0.2}, False)], indirect=["lab"])
async def test_lease_with_a_margin_has_one_holder_despite_skew(lab, two):
    skew(lab, "n1", -0.19)
    one, other = await lab.client("n1"), await lab.client("n2")
    assert (await one.acquire("l")).value is True
    assert await one.holds("l") and not await other.holds("l")
    granted = []

    async def given():
        granted.append(await other.acquire("l"))
        return granted[-1] is not False

    await until(given)
    assert await one.holds("l") is two
    assert granted[-1].ext["token"] == 2 and await other.holds("l")
    with pytest.raises(Definite, match="not released"):
        await one.release("l")
    await other.release("l")
    with pytest.raises(Definite, match="not released"):
        await other.release("l")
    assert not await other.holds("l")
    assert (await one.acquire("l")).ext["token"] == 3


@pytest.mark.slow
@with_options(LOCKS, fencing=True, lease=3.0)  # a holder makes many requests, which must fit into its lease on a busy machine
async def test_old_and_invalid_fencing_tokens_are_refused(lab):
    one, other = await lab.client("n1", timeout_s=5), await lab.client("n2", timeout_s=5)
    await one.acquire("l")
    assert [await one.use("l"), await one.use("l")] == [1, 2]
    await until(lambda: other.acquire("l"))
    assert await other.use("l") == 3
    late = {"op": "write", "key": "guarded by l", "token": one.tokens["l"], "value": 3}
    assert await raw(lab, "n1", late) == {"id": 1, "error": "token 1 is too old: 2 has been used", "definite": True}
    for nonsense, says in [
        ({"op": "acquire"}, "name is None, not a string"),
        ({"op": "acquire", "name": ["l"]}, "name is ['l'], not a string"),
        ({"op": "holds", "name": "l"}, "a token must be an integer returned by acquire, not None"),
        ({"op": "release", "name": "l", "token": "2"}, "a token must be an integer returned by acquire, not '2'"),
        ({"op": "write", "key": "guarded by l", "token": 2.5, "value": 9}, "a token must be an integer returned by acquire, not 2.5"),
        ({"op": "write", "key": "guarded by l", "token": float("nan"), "value": 9}, "this is not JSON"),
        ({"op": "write", "token": 9, "value": 9}, "KeyError: 'key' in"),
    ]:
        assert says in (await raw(lab, "n1", nonsense))["error"]
    assert "KeyError: 'key'" in lab.log("n1") and lab.processes["n1"].poll() is None
    assert await other.use("l") == 4


@pytest.mark.parametrize(
    ("given", "says"),
    [
        ({"mode": "lww", "uncertainty": 0.1, "stamps": "hlc"}, "uncertainty requires wall-clock timestamps"),
        ({"mode": "lww", "skew_refuse": True}, "requires skew_bound"),
        ({"mode": "paxos", "lease": 1.0, "lease_margin": 2.0}, "lease_margin=2 is invalid for a lease of 1 s"),
        ({"mode": "paxos", "fencing": True}, "fencing=true requires a lease"),
        ({"mode": "lww", "lease": 1.0}, "lease=1.0 requires mode paxos, not lww"),
    ],
)
def test_invalid_options_are_refused(tmp_path, given, says):
    site = LoopbackSite(tmp_path)
    site.target = QuorumStore(read_options(get_declared_options(QuorumStore), given, "target quorum_store"))
    with pytest.raises(UsageError, match=says):
        site.target.service(site.nodes[0], site)
