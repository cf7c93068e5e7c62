"""Looking at the first ops of a large history does not decode the others, which may be reads of a million elements."""

from types import SimpleNamespace

import numpy as np

from splitbrain.harness.history.arrays.decodable import BATCH_OPS, decode_in_batches


def test_ops_are_decoded_as_they_are_needed():
    batches = []

    def decode(positions):
        batches.append(len(positions))
        return positions.tolist()

    count = 3 * BATCH_OPS + 5
    ops = decode_in_batches(SimpleNamespace(ops=decode), np.arange(count))
    assert (next(ops), batches) == (0, [1])
    assert list(ops) == list(range(1, count))
    assert max(batches) == BATCH_OPS
