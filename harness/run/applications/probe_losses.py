"""Finds the periods in which a database lost the writes of the probe (database_probe.py)."""

from __future__ import annotations

import itertools
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

STRIDE = 16  # if the first and the last of so many consecutive writes have the same fate, the others are not read


class ProbeWrite(NamedTuple):
    """One write of the probe. Times are in ns."""

    number: int
    start: int
    end: int
    is_ok: bool


class ProbeLoss(NamedTuple):
    """Consecutive acknowledged writes that are gone. `kept_until` is when the last one before them was sent."""

    kept_until: int
    writes: Sequence[ProbeWrite]


IsKept = Callable[[ProbeWrite], Awaitable[bool]]


async def find_losses(writes: Sequence[ProbeWrite], is_kept: IsKept) -> list[ProbeLoss]:
    """Return the losses that the application may share.

    After a failed write, the probe may have connected to a former primary that nobody else uses. So a loss that begins there is left out.
    """
    losses = []
    for position, (is_ok, group) in enumerate(itertools.groupby(sorted(writes), lambda write: write.is_ok)):
        if not is_ok:
            continue
        series = list(group)
        lost = await _select_lost(series, is_kept)
        kept_until = None if position else 0
        for is_lost, part in itertools.groupby(series, lost.__contains__):
            consecutive = list(part)
            if not is_lost:
                kept_until = consecutive[-1].start
            elif kept_until is not None:
                losses.append(ProbeLoss(kept_until, consecutive))
    return losses


async def _select_lost(series: Sequence[ProbeWrite], is_kept: IsKept) -> set[ProbeWrite]:
    lost: set[ProbeWrite] = set()
    for start in range(0, len(series), STRIDE):
        chunk = series[start : start + STRIDE]
        has_first, has_last = await is_kept(chunk[0]), await is_kept(chunk[-1])
        if has_first != has_last:
            lost.update([write for write in chunk if not await is_kept(write)])
        elif not has_first:
            lost.update(chunk)
    return lost
