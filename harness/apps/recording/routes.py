"""Names the route of a request. The relay has masked ids; this also masks the names that the tests gave to what they created.

POST /ann/notes/issues/new   is   POST /*/*/issues/new   if rows with the names `ann` and `notes` were added
"""

from __future__ import annotations

import re

from splitbrain.harness.apps.scenarios.cells import is_sensitive
from splitbrain.harness.apps.scenarios.tracker import Ledger
from splitbrain.harness.apps.verdict.roles import has_name
from splitbrain.harness.core.secrets.masking import MASK, mask_distinctive

NAME_COLUMN = re.compile(r"(^|_)(name|login|slug|identifier|title|handle|key|code|id|uid)$")
MAX_NAME_CHARS = 100


class RouteNamer:
    """Learns which words of paths are data. A word that was in a path before a row had it is the application's own."""

    def __init__(self) -> None:
        self._in_paths: set[str] = set()
        self._created: set[str] = set()

    def note_path(self, route: str) -> None:
        """Learn from a route as the relay has named it."""
        self._in_paths.update(route.lower().split("/"))

    def note_rows(self, ledger: Ledger) -> None:
        """Learn from the rows that a request or a test has written."""
        for row in ledger.rows.values():
            for column, value in (row.after or {}).items():
                is_new = isinstance(value, str) and 0 < len(value) <= MAX_NAME_CHARS and value != (row.before or {}).get(column)
                if is_new and value.lower() not in self._in_paths and (has_name(NAME_COLUMN, column) or is_sensitive(column)):
                    self._created.add(value.lower())

    def name(self, route: str, operation: str = "") -> str:
        """Return the masked route."""
        first, *segments = route.split("/")
        path = "/".join([first, *("*" if {each.lower(), each.lower().partition(".")[0]} & self._created else each for each in segments)])
        return mask_distinctive(f"{path} ({operation})" if operation else path).replace(MASK, "*")
