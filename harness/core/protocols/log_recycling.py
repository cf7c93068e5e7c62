"""What a primary reports after the fault `log_recycling` has made it move on, as if a replica had been away for long."""

from __future__ import annotations

import msgspec

from splitbrain.harness.core.verdicts.fixes import Risk

LOG_RECYCLING = "log_recycling"  # the fault, and its effect
OUTCOMES_FIELD = "outcomes"  # in the evidence of an injection: primary -> its `Recycling`


class Recycling(msgspec.Struct, frozen=True, omit_defaults=True):
    """The result of `Target.recycle_log`. `Recycling()` says that the log was seen to be gone.

    held_by  what keeps the log, if it is still there, such as "wal_keep_size = 1GB"; the verdict says that nothing beyond it was tested
    symptom  a part of what a replica logs, or of what `ready` returns, if it cannot go on without that log
    risk     the setting that lets the log go; it is named as the fix if a replica stays broken with that symptom
    """

    held_by: str = ""
    symptom: str = ""
    risk: Risk | None = None
