"""What keeps the old PostgreSQL database during a load."""

from splitbrain.harness.apps.recording.state import postgres_dump
from splitbrain.harness.apps.recording.state.postgres_inventory import BUILT_IN, Entry, list_destroyed, list_omitted
from splitbrain.harness.apps.recording.state.programs import Exit
from tests.harness.apps.recording.state import postgres_restore_fixtures

db, load = postgres_restore_fixtures.db, postgres_restore_fixtures.load


def test_a_changed_object_is_better_than_none():
    assert list_destroyed({"the table a": "before"}, {"the table a": "migrated"}, {}) == ["the table a"]


def test_changed_built_in_objects_count_in_a_copy_without_an_inventory():
    assert list_omitted(dict.fromkeys(BUILT_IN, Entry("changed")), dict.fromkeys(BUILT_IN, "usual"), set()) == list(BUILT_IN)


def test_the_marker_is_durable_before_the_database_is_touched(db, load, monkeypatch):
    monkeypatch.setattr(postgres_dump, "sync_folder", lambda folder: db.sent.append("run sync"))
    _, steps = load(Exit(0))
    assert steps[0] == "run sync"
