"""A target's hooks may be blocking or async, and a bug in one is never mistaken for the state of a node."""

import asyncio
import threading

import pytest

from splitbrain.harness.errors import UsageError
from splitbrain.harness.run.final_wait import ask_nodes
from splitbrain.harness.store.events import read_events
from splitbrain.harness.target import Access
from splitbrain.harness.target_loading import target_class
from splitbrain.harness.user_code import asked
from tests.harness.lagging_store import NODES, Plain, Store, run

ACCESSES = [Access(node, None, {}, 1.0) for node in NODES]


def test_a_blocking_in_sync_is_asked_until_the_node_has_caught_up():
    answers = {"n1": [None, None], "n2": [None, None], "n3": ["12 entries behind", None]}

    class Blocking(Plain):
        def in_sync(self, access):
            return answers[access.node.name].pop(0)

    waited = asyncio.run(ask_nodes(Blocking({}), ACCESSES, 3.0, print))
    assert (waited.ended, waited.behind) == ("in-sync", {"n3": "12 entries behind"})


@pytest.mark.parametrize(("answer", "says"), [(lambda: len(5), "in_sync failed.*TypeError"), (lambda: True, "in_sync returned True")])
def test_a_bug_in_in_sync_is_not_a_replica_that_is_behind(answer, says):
    class Wrong(Plain):
        async def in_sync(self, access):
            return answer()

    with pytest.raises(UsageError, match=says):
        asyncio.run(ask_nodes(Wrong({}), ACCESSES, 0.5, print))


def test_after_a_bug_in_in_sync_the_final_reads_wait_in_another_way(tmp_path):
    class Wrong(Plain):
        def in_sync(self, access):
            return None + 1

    _, wait, _, _ = run(tmp_path, Wrong, Store(0.3), final_wait=3.0)
    assert wait["how"] == "reads"
    (failed,) = [event for event in read_events(tmp_path / "events.jsonl") if event["event"] == "hook-failed"]
    assert "in_sync failed" in failed["says"] and "TypeError" in failed["says"]


def test_a_hook_that_never_returns_does_not_keep_the_run_from_ending():
    release, returned = threading.Event(), []

    async def give_up():
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(asked(lambda: returned.append(release.wait(10))), 0.05)

    asyncio.run(give_up())
    assert not returned
    release.set()


@pytest.mark.parametrize("hook", ["service", "client", "serves", "recipe"])
def test_a_plain_hook_that_is_written_async_is_refused_when_the_file_is_loaded(tmp_path, hook):
    text = f"import splitbrain as sb\nclass Mine(sb.Target):\n    name = 'mine'\n    async def {hook}(self, *rest): ...\n"
    (tmp_path / "mine.py").write_text(text)
    with pytest.raises(UsageError, match=f"Mine.{hook} is async"):
        target_class(str(tmp_path / "mine.py"))
