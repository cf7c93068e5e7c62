"""What a workload or target declares about checking: which checkers to run, and how many operations must succeed."""

from __future__ import annotations

from typing import Any

import msgspec


class CheckerSpec(msgspec.Struct):
    """The name and JSON options of a checker, stored in the plan so that the run can be checked again.

    informs  if True, the checker only contributes statistics (its facts); its verdict is ignored
    """

    name: str
    options: dict[str, Any] = {}
    informs: bool = False


class Require(msgspec.Struct):
    """The minimum number of successes of the operation `f`. With fewer, the verdict is unknown.

    where  "load": `min_ok` successes in the fault phase and as many outside it;
           "final": `per_node` successes on every node in the final phase
    """

    f: str
    where: str = "load"
    min_ok: int = 20
    per_node: int = 1
