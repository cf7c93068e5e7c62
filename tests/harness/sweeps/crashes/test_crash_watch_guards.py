"""At which call a node is held, and what is kept of its calls and its folder."""

import asyncio
import os
import socket
import sys
import tarfile
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from splitbrain.harness.store.crashes import Aim, Crash, Scene
from splitbrain.harness.sweeps.crashes import scene
from splitbrain.harness.sweeps.crashes.watch import CallWatch
from tests.harness.sweeps.crashes.recorded_calls import APPEND, RUN_ID, hit, make_pattern, record

WRITE, SYNC = map(make_pattern, APPEND)
LARGE = {"offset": 0, "size": 5000}
TEMPORARY = Aim(temporary=(("new.", 6, 6, ""),))


def watch_calls(*batches):
    batches = list(batches)
    return CallWatch(AsyncMock(**{"take_calls.side_effect": lambda: batches.pop(0) if batches else []}), RUN_ID)


async def hold(crash, *batches, moment="before", instead=""):
    """Hold the node at the last call of each batch in turn. Return at which one it stays held, or what was seen instead."""
    points, activity, taken = AsyncMock(**{"release.return_value": instead}), asyncio.Future(), []

    async def wait(key):
        assert key == f"crash-{len(taken) + 1}"
        if len(taken) == len(batches):
            activity.set_result(None)
            await asyncio.Future()
        taken.append(calls := record(*batches[len(taken)]))
        points.take_calls.return_value = calls
        return replace(hit(calls[-1].call, calls[-1].path), thread=calls[-1].thread, moment=moment, key=key)

    points.wait, watch = wait, CallWatch(points, RUN_ID)
    watch.beginnings, watch.kinds = [0], ["insert"]
    held = await watch.wait_for_hit(await watch.arm(crash, "n1"), crash, "n1", activity)
    assert all(each.args == (f"crash-{number}", crash.point, ["n1"]) for number, each in enumerate(points.arm.mock_calls, 1))
    return held if isinstance(held, str) else len(taken)


ELSEWHERE = "its calls came only in other circumstances"


@pytest.mark.parametrize(
    ("crash", "batches", "moment", "held"),
    [
        (Crash(after=WRITE, before=SYNC, aim=Aim(nth=3, kind="insert")), [APPEND] * 4, "before", 3),
        (Crash(after=WRITE, before=SYNC, aim=Aim(kind="delete")), [APPEND], "before", ELSEWHERE),
        (Crash(before=SYNC, aim=Aim()), [APPEND], "before", 1),
        (Crash(after=WRITE, aim=Aim(span=4096)), [["write log"], [("write log", LARGE)]], "after", 2),
        (Crash(before=WRITE, aim=Aim(span=4096), midway=True), [[("write log", LARGE)]], "before", 1),
        (Crash(before=make_pattern("write new.*"), aim=TEMPORARY), [["write new.a"], ["write new.aaaaaa"]], "before", 2),
        # Earlier releases stored crashes without an aim.
        (Crash(before=make_pattern("write *")), [["write 1_fsm"], ["write 1"]], "before", 2),
    ],
)
async def test_a_node_is_released_until_it_is_held_at_the_occurrence_that_a_crash_aims_at(crash, batches, moment, held):
    assert await hold(crash, *batches, moment=moment) == held


async def test_the_tracer_says_what_it_saw_instead_of_a_point():
    assert await hold(Crash(before=SYNC), instead="it only wrote") == "it only wrote"


@pytest.mark.parametrize(
    ("crash", "line", "has_recurred"),
    [
        (Crash(after=make_pattern("create log")), "open log", True),
        (Crash(before=make_pattern("open log")), "write log", True),
        (Crash(before=WRITE), "fsync log", False),
        (Crash(before=WRITE), "write other", False),
        (Crash(before=make_pattern("write new.*"), aim=TEMPORARY), "write new.aaaaaa", True),
    ],
)
async def test_a_point_has_recurred_even_if_its_file_was_only_written_this_time(crash, line, has_recurred):
    assert await watch_calls(record(line)).has_recurred(crash, "n1", 0) is has_recurred


async def test_a_call_after_which_a_node_is_held_is_done_and_only_its_own_node_is_in_the_middle_of_a_write():
    calls = record(("write log", {"thread": 1}), ("write log", {"node": "n2"}))
    watch, held = watch_calls(calls), hit("write")
    await watch.update()
    assert [watch.list_done("n1", each) for each in (held, replace(held, moment="after"), None)] == [[], calls[:1], calls[:1]]
    assert (watch.list_unsynced("n2", held, midway=True), watch.find_held(replace(held, thread=9))) == ([("log", calls[1])], None)


async def test_names_are_learned_from_the_calls_that_are_forgotten():
    watch = watch_calls(record("create new.abcdef", "unlink new.abcdef"))
    assert watch.has_new_name is False
    await watch.forget()
    assert (watch.has_new_name, await watch.list_calls("n1", 0)) == (True, [])


def test_a_scene_has_the_last_sixteen_calls():
    calls = record(*(f"unlink {number}" for number in range(17)))
    assert [call.says for call in scene.describe_calls(calls, None, {})] == [f"unlink of {number}" for number in range(1, 17)]


@pytest.mark.skipif(sys.platform != "linux", reason="macOS refuses a name that is no UTF-8")
def test_an_archive_has_all_files_and_folders_and_the_scene_lists_the_first_twelve(tmp_path, monkeypatch):
    (data := tmp_path / "data" / "b").mkdir(parents=True)
    names = [f"b/{number:02}" for number in range(12)]
    for name in (*names, os.fsdecode(b"c\xff")):
        (data.parent / name).write_text("data")
    monkeypatch.chdir(data.parent)  # the path of a socket must be short
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind("a socket")
        scene.archive_folder(data.parent, tmp_path / "kept.tgz", kept := Scene())
    assert kept == Scene(files=dict.fromkeys(["c\ufffd", *names[:11]], 4), archive="complete")
    with tarfile.open(tmp_path / "kept.tgz", "r:gz") as packed:
        assert (len(packed.getnames()), packed.extractfile(names[-1]).read()) == (14, b"data")
