"""Checks the changes that a store reports against a model of all rows."""

from collections import Counter


def apply_changes(rows, changes):
    """Apply changes to (table, key) -> row, after checking their earlier values. Return how many of each action there were."""
    assert len({(each.table, each.key) for each in changes}) == len(changes)
    for change in changes:
        assert change.before != change.after and rows.pop((change.table, change.key), None) == change.before, change
        if change.after is not None:
            rows[change.table, change.key] = change.after
    return Counter("add" if each.before is None else "remove" if each.after is None else "update" for each in changes)
