"""The `Store` half of a state whose changes an observer reads through a connection of its own."""

from __future__ import annotations

from typing import Protocol

from splitbrain.harness.apps.recording.state.restorable import Site
from splitbrain.harness.apps.scenarios.queries import Server
from splitbrain.harness.apps.scenarios.stores.changes import RowChange, Store, Table


class MovableStore(Store, Protocol):
    """An observer that can follow its server."""

    def move(self, server: Server) -> None:
        """Use this address from now on."""


class ObservedState:
    """Passes on what an observer reports. After a failure it finds the server again, since a restart may change the address."""

    def __init__(self, site: Site, store: MovableStore) -> None:
        self.service = site.service
        self.unseen = store.unseen
        self.views = store.views
        self._site = site
        self._store = store
        self._has_failed = False

    def take_changes(self) -> list[RowChange]:
        """Return the net changes since the previous call."""
        if self._has_failed:
            self._store.move(self._site.locate())
        self._has_failed = True
        changes = self._store.take_changes()
        self._has_failed = False
        return changes

    def describe_table(self, table: str) -> Table:
        """Return the keys of a table that `take_changes` has named."""
        return self._store.describe_table(table)
