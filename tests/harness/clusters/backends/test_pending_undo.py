"""An undo function stays registered until it has succeeded."""

import asyncio

import pytest

from splitbrain.harness.clusters.backends.undo import PendingUndo


async def test_a_cancelled_undo_is_retried():
    pending, calls = PendingUndo(lambda event: None), []

    async def undo():
        calls.append("undo")
        if len(calls) == 1:
            raise asyncio.CancelledError
        return {"in_place": True}

    pending.register("fault-1", undo)
    with pytest.raises(asyncio.CancelledError):
        await pending.run_undo("fault-1")
    assert await pending.run_undo("fault-1") == [{"in_place": True}]
    assert await pending.run_undo("fault-1") == []
