"""harness.log: what Splitbrain and the client libraries log during a run.

Libraries log their connection strings, so each record of the root logger is masked before it is written.
"""

from __future__ import annotations

import logging
from pathlib import Path

from splitbrain.harness.core.secrets.masking import mask


class _MaskingFormatter(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        return mask(super().format(record))


def start_log(folder: Path) -> None:
    """Send this process's log records to the run's harness.log."""
    handler = logging.FileHandler(folder / "harness.log", errors="backslashreplace")
    handler.setFormatter(_MaskingFormatter("%(asctime)s %(levelname)s %(name)s %(message)s"))
    logging.basicConfig(handlers=[handler], level=logging.INFO)
