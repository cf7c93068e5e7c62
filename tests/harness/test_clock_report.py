"""Clock offsets are read from live processes, compared with the controller's clock, and reported as a table and a chart."""

import asyncio
import random
import subprocess
import sys
import xml.etree.ElementTree as xml

import pytest

from splitbrain.harness.cluster import Place
from splitbrain.harness.planes.agent import AgentPlane
from splitbrain.harness.report.chart import HEIGHT, WIDTH, line_chart, ticks
from splitbrain.harness.report.panels.clocks import clock_picture, clock_table
from splitbrain.harness.run.offsets import from_here, watch_clocks
from splitbrain.nemeses.agent.clock import vdso
from splitbrain.nemeses.agent.clock.offsets import offsets

MS, S = 1_000_000, 1_000_000_000


@pytest.fixture
def process():
    started = subprocess.Popen([sys.executable, "-I", "-c", "input()"], stdin=subprocess.PIPE)
    yield started
    started.kill()
    started.communicate()


def test_a_live_process_is_read_through_its_patch_and_a_dead_one_is_said(process):
    def read():
        found = offsets({"n1": [process.pid], "n2": [], "n3": [2**22 + 1]})
        assert found["nodes"]["n2"] == {"why": "it has no process"} and found["nodes"]["n3"]["why"]
        return from_here(found["nodes"], 0, 0)

    for asked in (0, 1500, -700):
        if asked:
            vdso.apply(process.pid, vdso.Params(offset=asked * MS), 1)
        shown = read()
        low, high = shown["nodes"]["n1"]
        assert low <= asked <= high and set(shown["unread"]) == {"n2", "n3"}


def test_the_clock_of_another_machine_is_within_what_the_round_trip_leaves_open():
    for seed in range(500):
        rng = random.Random(seed)
        machine, own = rng.randint(-S, S), rng.randint(-S, S)  # theirs against ours; the process against theirs
        sent = rng.randint(0, S)
        there = sent + rng.randint(0, 50 * MS)
        back = there + rng.randint(0, 50 * MS)
        read = {"low": own - 1000, "high": own + 1000, "now": there + machine, "boot": "another"}
        low, high = from_here({"n1": read}, sent, back)["nodes"]["n1"]
        assert low - 0.001 <= (machine + own) / MS <= high + 0.001
        assert high - low <= (back - sent) / MS + 0.004


async def test_a_lost_agent_is_said_and_not_replaced_to_read_a_clock():
    class Host:
        nodes, links = (), None

        async def place(self, node):
            return Place(pids=(1,), netns="", addresses=())

    plane, events = AgentPlane(Host(), None, None), asyncio.Queue()
    plane._link.gone.set()
    watching = asyncio.create_task(watch_clocks(plane, ["n1"], lambda kind, fields: events.put_nowait((kind, fields))))
    kind, fields = await asyncio.wait_for(events.get(), 5)
    watching.cancel()
    assert kind == "offset" and fields["nodes"] == {} and "the fault agent has ended" in fields["unread"]["n1"]
    assert plane._restarts == 0


def at(second, event, **fields):
    return {"time": second * S, "event": event, **fields}


EVENTS = [
    at(0, "phase", phase="healthy"),
    at(1, "offset", nodes={"n1": [-0.1, 0.1], "n2": [0.0, 0.2]}),
    at(2, "phase", phase="fault"),
    at(3, "offset", nodes={"n1": [999.9, 1000.1], "n2": [-20.0, 20.0]}),
    at(4, "offset", nodes={"n1": [400.0, 401.0]}, unread={"n2": "it has no process"}),
    at(5, "phase", phase="heal"),
    at(6, "offset", nodes={"n1": [-300.2, -300.0], "n2": [-0.2, 0.0]}),
    at(7, "phase", phase="settle"),
    at(8, "offset", nodes={"n1": [-0.2, 0.2]}, unread={"n2": "it has no process"}),
]


def test_the_table_has_the_largest_offset_of_each_node_before_during_and_after():
    head, first, second = (line.split("  ") for line in clock_table(EVENTS))
    assert [cell.strip() for cell in head if cell][1:] == ["before", "during", "after"]
    assert [cell.strip() for cell in first if cell] == ["n1", "+0.0 ± 0.1", "+1000.0 ± 0.1", "+0.0 ± 0.2"]
    assert [cell.strip() for cell in second if cell] == ["n2", "+0.1 ± 0.1", "-0.1 ± 0.1", "not read"]
    assert clock_table([at(0, "phase", phase="healthy")]) == []


def test_the_picture_has_a_line_a_node_inside_its_frame():
    drawn = xml.fromstring(clock_picture(EVENTS))
    tag = "{http://www.w3.org/2000/svg}"
    lines = [line.get("points").split() for line in drawn.iter(f"{tag}polyline")]
    assert [len(line) for line in lines] == [5, 3]
    places = [[float(number) for number in point.split(",")] for line in lines for point in line]
    assert all(0 < x < WIDTH and 0 < y < HEIGHT for x, y in places)
    assert min(places[:5], key=lambda place: place[1]) == places[1]  # the largest offset is the highest point
    assert {"n1", "n2", "faults"} <= {text.text for text in drawn.iter(f"{tag}text")}
    assert "nothing was measured" in line_chart("a & b", "s", "ms", {})


def test_ticks_are_few_round_numbers_inside():
    for seed in range(300):
        rng = random.Random(seed)
        low = rng.uniform(-1e4, 1e4)
        high = low + 10 ** rng.uniform(-3, 5)
        found = ticks(low, high)
        assert 2 <= len(found) <= 7 and all(low - 1e-6 <= value <= high + 1e-6 for value in found)
