"""An error that a service of the healthy copy keeps logging, and what a target knows about one."""

from __future__ import annotations

import re
from typing import NamedTuple

import msgspec


class RepeatingError(msgspec.Struct, omit_defaults=True):
    """An error that a service kept logging while the copy was healthy, and got no request from Splitbrain.

    lines      the different lines that came together, the worst first
    count      how often it came in that time
    watched_s  how long that time was
    meaning, action, cost  if a target knows its first line: what that means, what to change, and what that costs
    """

    service: str
    lines: list[str]
    count: int
    watched_s: float
    meaning: str = ""
    action: str = ""
    cost: str = ""


class KnownError(NamedTuple):
    """A target lists these as `ERRORS` in its module `known_errors`. `meaning` may say no more than the line itself proves."""

    line: re.Pattern[str]
    meaning: str
    action: str
    cost: str = "none"
