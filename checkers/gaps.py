"""The record of something that a run did not exercise."""

from __future__ import annotations

from typing import NamedTuple

from splitbrain.harness.core.verdicts.verdict import Reason


class Gap(NamedTuple):
    """Something that a run did not exercise. An essential gap makes the verdict `unknown`.

    `is_failing` says that the operations were tried often enough, but failed.
    """

    reason: Reason
    essential: bool = False
    is_failing: bool = False

    def describe(self, with_hint: bool = True) -> str:
        """Return it as a remark, with the detail and the hint in parentheses."""
        aside = "; ".join(filter(None, [self.reason.detail, self.reason.hint if with_hint else ""]))
        return f"{self.reason.headline} ({aside})" if aside else self.reason.headline


def describe_gap(text: str, hint: str = "", essential: bool = False) -> Gap:
    """Return the gap of a condition that the run did not meet."""
    return Gap(Reason("not-exercised", text, hint=hint), essential)
