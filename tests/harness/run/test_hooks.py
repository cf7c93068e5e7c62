"""A target's hooks may be blocking or async, and a bug in one is never mistaken for the state of a node."""

import asyncio
import threading

import pytest

from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.util.user_code import call_hook
from splitbrain.harness.run.recovery.final_wait import wait_until_in_sync
from splitbrain.harness.store.events import read_events
from tests.harness.lagging_database import NODES, LaggingDatabase, PlainTarget, run_set_workload

ACCESSES = [Access(node, None, {}, 1.0) for node in NODES]


def test_blocking_in_sync_is_polled_until_node_catches_up():
    answers = {"n1": [None, None], "n2": [None, None], "n3": ["12 entries behind", None]}

    class Blocking(PlainTarget):
        def in_sync(self, access):
            return answers[access.node.name].pop(0)

    waited = asyncio.run(wait_until_in_sync(Blocking({}), ACCESSES, 3.0, print))
    assert (waited.ended, waited.behind) == ("in-sync", {"n3": "12 entries behind"})


@pytest.mark.parametrize(("answer", "says"), [(lambda: len(5), "in_sync failed.*TypeError"), (lambda: True, "in_sync returned True")])
def test_bug_in_in_sync_is_not_reported_as_lag(answer, says):
    class Wrong(PlainTarget):
        async def in_sync(self, access):
            return answer()

    with pytest.raises(UsageError, match=says):
        asyncio.run(wait_until_in_sync(Wrong({}), ACCESSES, 0.5, print))


def test_bug_in_in_sync_falls_back_to_repeated_reads(tmp_path):
    class Wrong(PlainTarget):
        def in_sync(self, access):
            return None + 1

    _, wait, _, _ = run_set_workload(tmp_path, Wrong, LaggingDatabase(0.3), final_wait=3.0)
    assert wait["how"] == "reads"
    (failed,) = [event for event in read_events(tmp_path / "events.jsonl").for_users() if event["event"] == "hook-failed"]
    assert "in_sync failed" in failed["says"] and "TypeError" in failed["says"]


def test_a_hook_that_never_returns_does_not_keep_the_run_from_ending():
    release, returned = threading.Event(), []

    async def give_up():
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(call_hook(lambda: returned.append(release.wait(10))), 0.05)

    asyncio.run(give_up())
    assert not returned
    release.set()


@pytest.mark.parametrize("hook", ["service", "client", "serves", "recipe"])
def test_async_override_of_sync_hook_is_rejected_at_load(tmp_path, hook):
    text = f"import splitbrain as sb\nclass Mine(sb.Target):\n    name = 'mine'\n    async def {hook}(self, *rest): ...\n"
    (tmp_path / "mine.py").write_text(text)
    with pytest.raises(UsageError, match=f"Mine.{hook} is async"):
        load_target_class(str(tmp_path / "mine.py"))
