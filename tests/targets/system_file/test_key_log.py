"""The list of a run's keys, as a later process reads it."""

from splitbrain.targets.system_file.key_log import KeyLog


def test_a_later_process_awaits_only_the_keys_that_still_exist(monkeypatch, tmp_path):
    monkeypatch.setattr("splitbrain.targets.system_file.key_log.list_state_folders", lambda: [tmp_path / "state"])
    log = KeyLog("abc123")
    for key in ("abc123-late", "abc123-removed"):
        log.add(key)
        log.add_awaited(key)
    log.discard("abc123-removed")
    later = KeyLog("abc123")
    assert later.keys == later.awaited == {"abc123-late"}
    assert later.last_awaited == "abc123-removed"
