"""What the watcher takes for a request's changes."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.apps.recording.recorded import RecordedRequest
from splitbrain.harness.apps.recording.watching import EffectWatcher
from splitbrain.harness.apps.scenarios.stores.changes import RowChange, Table
from splitbrain.harness.apps.scenarios.stores.discovery import Opened
from splitbrain.harness.apps.scenarios.tracker import ChangeTracker
from splitbrain.harness.store.trials import TrialLog

ADDED, REMOVED = RowChange("t", ("ann",), None, {"name": "ann"}), RowChange("t", ("ann",), {"name": "ann"}, None)


async def watch(request, table, *batches):
    """Return a watcher that has read these batches of changes for a request."""

    async def call(do):
        return {"messages": []}

    store = SimpleNamespace(service="db", unseen={}, take_changes=iter(batches).__next__, describe_table=lambda _: table)
    tracker = ChangeTracker(TrialLog("", []))
    tracker.watch(Opened([store], {}))
    watcher = EffectWatcher(SimpleNamespace(list_proxies=set, embedded_stores={"db": {"api"}}, call=call), tracker)
    for _ in batches:
        await watcher.read(request, 0.0)
    return watcher


@pytest.mark.parametrize(
    ("batches", "added", "removed"),
    [
        ([[ADDED], [ADDED]], 2, 0),
        ([[ADDED, ADDED], [ADDED, ADDED]], 4, 0),
        ([[REMOVED], [REMOVED]], 0, 2),
        ([[ADDED], [ADDED], [REMOVED]], 1, 0),
    ],
)
async def test_equal_rows_without_a_key_each_count(batches, added, removed):
    request = RecordedRequest(1, "api", 80, "POST", "/", "POST /")
    await watch(request, Table(), *batches)
    rows = request.ledger.rows.values()
    assert (sum(bool(row.after) for row in rows), sum(bool(row.before) for row in rows)) == (added, removed)


@pytest.mark.parametrize(("method", "is_query", "writes"), [("GET", False, False), ("POST", True, False), ("POST", False, True)])
async def test_a_read_may_fill_a_cache_that_expires(method, is_query, writes):
    request = RecordedRequest(1, "api", 80, method, "/graphql", f"{method} /graphql")
    request.is_query = is_query
    watcher = await watch(request, Table(kind="keys"), [RowChange("price:*", ("price:7",), None, {"value": 5}, True)])
    assert watcher.has_writes(request) is writes
