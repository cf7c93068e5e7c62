"""The timeline of SQL rows against a plain model: it knows what to undo, whether or not a change was observed."""

import zlib
from collections import Counter
from random import Random

import pytest

from splitbrain.harness.apps.recording.state.restorable import RestoreError
from splitbrain.harness.apps.recording.state.timeline import BATCH_ROWS, MODULUS, TableId, Timeline, list_images, split_batches, write_copy

ORDERS, USERS, NEW = (TableId("shop", name, "") for name in ("orders", "users", "new"))
ROWS = {USERS: [b"ann"], ORDERS: [b"a", b"b", b"b"]}


def digest(image):
    """Return a number so large that the sum of a few exceeds MODULUS."""
    return MODULUS - 1 - zlib.crc32(image)


def add_up(rows):
    return len(rows), sum(map(digest, rows))


@pytest.fixture
def path(tmp_path):
    return tmp_path / "rows"


@pytest.fixture
def timeline(path):
    with path.open("wb") as file:
        copies = {table: write_copy(file, rows, digest, lambda rows, size: None) for table, rows in ROWS.items()}
    return Timeline(path, copies, digest)


def refuse_to_read():
    pytest.fail("the rows were read, although their sums are as expected")


@pytest.mark.parametrize(
    ("table", "rows", "pending"),
    [
        (ORDERS, [b"c", b"b", b"b"], {b"c": 1, b"a": -1}),  # an UPDATE keeps the number of rows
        (ORDERS, [b"a", b"b"], {b"b": -1}),
        (ORDERS, [b"a", b"b", b"b", b"b"], {b"b": 1}),
        (ORDERS, [], {b"a": -1, b"b": -2}),
        (NEW, [b"x"], {b"x": 1}),
    ],
)
def test_a_change_that_was_not_observed_is_found(timeline, table, rows, pending):
    timeline.reconcile(table, add_up(rows), lambda: rows)
    assert timeline.pending == {table: pending}


def test_another_number_of_rows_is_noticed_even_if_the_digests_add_up(timeline):
    timeline.reconcile(USERS, (2, digest(b"ann")), lambda: [b"ann", b"bob"])
    assert timeline.pending == {USERS: {b"bob": 1}}


def test_a_table_whose_changes_were_all_observed_is_not_read(timeline):
    timeline.reconcile(ORDERS, add_up(ROWS[ORDERS]), refuse_to_read)
    timeline.add(ORDERS, {b"a": -1, b"c": 2})
    timeline.save(1)
    timeline.add(ORDERS, {b"d": 1})
    timeline.reconcile(ORDERS, add_up([b"b", b"b", b"c", b"c", b"d"]), refuse_to_read)
    assert timeline.pending == {ORDERS: {b"d": 1}}


@pytest.mark.parametrize("seed", range(5))
def test_undoing_what_is_pending_gives_the_rows_of_any_checkpoint(timeline, seed):
    random, rows = Random(seed), Counter(ROWS[ORDERS])
    checkpoints = [rows.copy()]
    for _ in range(60):
        image = random.choice([b"a", b"b", b"c", b"d"])
        change = {image: random.choice([1, -1]) if rows[image] else 1}
        rows.update(change)
        if random.random() < 0.5:
            timeline.add(ORDERS, change)
        timeline.reconcile(ORDERS, add_up(list(rows.elements())), rows.elements)
        if random.random() < 0.5:
            timeline.save(len(checkpoints))
            checkpoints.append(rows.copy())
            continue
        checkpoint = random.randrange(len(checkpoints))
        timeline.move(checkpoint)
        pending = timeline.pending.get(ORDERS, {})
        undoing = Counter(list_images(pending, -1))
        undoing.subtract(list_images(pending, 1))
        rows.update(undoing)
        timeline.add(ORDERS, undoing)
        assert (rows, timeline.pending) == (checkpoints[checkpoint], {})


def test_the_copy_has_the_rows_of_each_table(timeline):
    assert {table: list(timeline.read_copy(table)) for table in (*ROWS, NEW)} == {**ROWS, NEW: []}
    assert [timeline.count_copied(table) for table in (USERS, ORDERS, NEW)] == [1, 3, 0]


@pytest.mark.parametrize(
    "damage", [lambda data: data[:-1], lambda data: data[:-1] + b"x", lambda data: b""], ids=["cut", "changed", "empty"]
)
def test_a_damaged_copy_is_refused(timeline, path, damage):
    path.write_bytes(damage(path.read_bytes()))
    with pytest.raises(RestoreError, match="is damaged"):
        list(timeline.read_copy(ORDERS))


@pytest.mark.parametrize(
    ("sizes", "batches"),
    [([], []), ([5, 5], [[5, 5]]), ([5, 6, 4], [[5], [6, 4]]), ([11, 1], [[11], [1]]), ([0] * (BATCH_ROWS + 1), [[0] * BATCH_ROWS, [0]])],
)
def test_batches_have_all_rows_and_keep_their_limits(sizes, batches):
    assert [list(map(len, batch)) for batch in split_batches(map(bytes, sizes), max_bytes=10)] == batches
