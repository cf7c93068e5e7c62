"""The records of what a run could have reached, and of what it did not."""

from __future__ import annotations

import msgspec

REINSTALL_STEP = "this installation lacks that fault, so install Splitbrain again"
# The most valuable first. Without the first three, runs missed bugs that they found every time with them.
SUBJECTS = {
    "primary": "no fault could aim at the leader",
    "group": "no fault could follow one group's leader",
    "snapshot-taken": "no snapshot was seen to be taken",
    "snapshot-installed": "no snapshot was seen to be installed",
    "power": "no power cut",
    "stop": "no clean shutdown",
    "held-syncs": "no power cut during a sync",
    "places": "no crash at a rare file operation",
    "membership": "no membership change",
    "maintenance": "no maintenance action",
    "deletes": "no deletes",
    "other-groups": "faults followed the leader of only one group",
    "followers": "followers refuse reads, so their data was not seen",
    "stalled-thread": "no kill with a stalled thread",
}


class Reach(msgspec.Struct):
    """The event `reach`. `steps` maps the SUBJECTS that apply to the system to what reaches them, and `logs` some to their log texts."""

    steps: dict[str, str] = {}
    logs: dict[str, list[str]] = {}


class Unreached(msgspec.Struct):
    """Something that a valid run did not reach. `is_told` says that another line of the verdict has it, such as `not tested`."""

    code: str
    says: str
    step: str
    is_told: bool = False
