"""What all kinds of columns have in common: their ops can be decoded a few at a time."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Protocol

from splitbrain.harness.core.op import Op

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from splitbrain.harness.history.arrays.outline import Outline

BATCH_OPS = 1024


class Decodable(Protocol):
    """Columns from which single ops can be decoded, and which give their outline without that."""

    @property
    def kind(self) -> NDArray[np.int8]: ...

    @property
    def outline(self) -> Outline: ...

    def ops(self, numbers: NDArray[np.int64]) -> list[Op]: ...


def decode_in_batches(columns: Decodable, positions: Any) -> Iterator[Op]:
    """Yield the ops at these positions, without keeping them. Batches start small, since a caller may want only the first op."""
    first = 0
    while first < len(positions):
        end = first + min(first + 1, BATCH_OPS)
        yield from columns.ops(positions[first:end])
        first = end


def decode_times(columns: Decodable) -> NDArray[np.int64]:
    """Return the time of each op in ns. This is for times with a decimal point: only Python rounds them as the general reader does."""
    import numpy as np

    count = len(columns.kind)
    return np.fromiter((op.time for op in decode_in_batches(columns, np.arange(count))), np.int64, count)
