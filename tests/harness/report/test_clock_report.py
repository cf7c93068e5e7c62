"""Clock offsets are read from live processes, compared with the controller's clock, and reported as a table and a chart."""

import asyncio
import random
import subprocess
import sys
import xml.etree.ElementTree as xml

import pytest

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.core.events.codec import encode_event
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.run import PhaseBegan
from splitbrain.harness.core.protocols.cluster import NodeLocation
from splitbrain.harness.report.chart import HEIGHT, WIDTH, choose_ticks, draw_line_chart
from splitbrain.harness.report.panels.clocks import draw_clock_chart, format_clock_table
from splitbrain.harness.run.watchers.clock_offsets import compute_offsets, watch_clocks
from splitbrain.nemeses.agent.clock import vdso
from splitbrain.nemeses.agent.clock.offsets import measure_offsets
from testkit.harness.stored_events import to_pair

MS, S = 1_000_000, 1_000_000_000


@pytest.fixture
def process():
    started = subprocess.Popen([sys.executable, "-I", "-c", "print(flush=True); input()"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    started.stdout.readline()  # Popen returns during the exec, before the process has a vDSO
    yield started
    started.kill()
    started.communicate()


def test_offset_of_a_patched_process_is_read_and_missing_processes_are_reported(process):
    def read():
        found = measure_offsets({"n1": [process.pid], "n2": [], "n3": [2**22 + 1]})
        assert found["nodes"]["n2"] == {"why": "it has no running process"} and found["nodes"]["n3"]["why"]
        return encode_event(compute_offsets(found["nodes"], 0, 0))

    for asked in (0, 1500, -700):
        if asked:
            vdso.install_patch(process.pid, vdso.Params(offset=asked * MS), 1)
        shown = read()
        low, high = shown["nodes"]["n1"]
        assert low <= asked <= high and set(shown["unread"]) == {"n2", "n3"}


def test_remote_offset_is_bounded_by_the_round_trip():
    for seed in range(500):
        rng = random.Random(seed)
        machine, own = rng.randint(-S, S), rng.randint(-S, S)  # theirs against ours; the process against theirs
        sent = rng.randint(0, S)
        there = sent + rng.randint(0, 50 * MS)
        back = there + rng.randint(0, 50 * MS)
        read = {"low": own - 1000, "high": own + 1000, "now": there + machine, "boot": "another"}
        low, high = compute_offsets({"n1": read}, sent, back).nodes["n1"]
        assert low - 0.001 <= (machine + own) / MS <= high + 0.001
        assert high - low <= (back - sent) / MS + 0.004


async def test_lost_agent_is_reported_and_not_restarted_for_a_clock_reading():
    class Host:
        nodes, links = (), None

        async def place(self, node):
            return NodeLocation(pids=(1,), netns="", addresses=())

    plane, events = AgentBackend(Host(), None, None), asyncio.Queue()
    plane._link.gone.set()
    watching = asyncio.create_task(watch_clocks(plane, ["n1"], lambda event: events.put_nowait(to_pair(event))))
    kind, fields = await asyncio.wait_for(events.get(), 5)
    watching.cancel()
    assert kind == "offset" and fields["nodes"] == {} and "the fault agent exited" in fields["unread"]["n1"]
    assert plane._restarts == 0


def make_event(second, event, **fields):
    return {"time": second * S, "event": event, **fields}


EVENTS = [
    make_event(0, "phase", phase="healthy"),
    make_event(1, "offset", nodes={"n1": [-0.1, 0.1], "n2": [0.0, 0.2]}),
    make_event(2, "phase", phase="fault"),
    make_event(3, "offset", nodes={"n1": [999.9, 1000.1], "n2": [-20.0, 20.0]}),
    make_event(4, "offset", nodes={"n1": [400.0, 401.0]}, unread={"n2": "it has no running process"}),
    make_event(5, "phase", phase="heal"),
    make_event(6, "offset", nodes={"n1": [-300.2, -300.0], "n2": [-0.2, 0.0]}),
    make_event(7, "phase", phase="settle"),
    make_event(8, "offset", nodes={"n1": [-0.2, 0.2]}, unread={"n2": "it has no running process"}),
]


def test_the_table_has_the_largest_offset_of_each_node_before_during_and_after():
    head, first, second = (line.split("  ") for line in format_clock_table(Events(EVENTS), {}))
    assert [cell.strip() for cell in head if cell][1:] == ["before", "during", "after"]
    assert [cell.strip() for cell in first if cell] == ["n1", "+0.0 ± 0.1", "+1000.0 ± 0.1", "+0.0 ± 0.2"]
    assert [cell.strip() for cell in second if cell] == ["n2", "+0.1 ± 0.1", "-0.1 ± 0.1", "not read"]
    assert format_clock_table(Events([PhaseBegan("healthy")]), {}) == []


def test_chart_has_one_line_per_node_within_its_frame():
    drawn = xml.fromstring(draw_clock_chart(Events(EVENTS), {}))
    tag = "{http://www.w3.org/2000/svg}"
    lines = [line.get("points").split() for line in drawn.iter(f"{tag}polyline")]
    assert [len(line) for line in lines] == [5, 3]
    places = [[float(number) for number in point.split(",")] for line in lines for point in line]
    assert all(0 < x < WIDTH and 0 < y < HEIGHT for x, y in places)
    assert min(places[:5], key=lambda place: place[1]) == places[1]  # the largest offset is the highest point
    assert {"n1", "n2", "faults"} <= {text.text for text in drawn.iter(f"{tag}text")}
    assert "no measurements" in draw_line_chart("a & b", "s", "ms", {})


def test_ticks_are_few_and_within_range():
    for seed in range(300):
        rng = random.Random(seed)
        low = rng.uniform(-1e4, 1e4)
        high = low + 10 ** rng.uniform(-3, 5)
        found = choose_ticks(low, high)
        assert 2 <= len(found) <= 7 and all(low - 1e-6 <= value <= high + 1e-6 for value in found)
