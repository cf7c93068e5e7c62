"""Reads a large EDN file with one operation per line into objects, whatever their values.

This serves histories that cannot be read as arrays, and conversions, which need every op as an object. Most lines are translated to JSON by
a kernel and decoded by msgspec; the rest are parsed one by one. That is sound because each line must be one complete value. Any other file
is left to the full parser, which also reports the errors.
"""

from __future__ import annotations

import msgspec

from splitbrain.harness.history.apart import marked
from splitbrain.harness.history.edn import EdnError
from splitbrain.harness.history.edn_quick import values
from splitbrain.harness.history.formats.raw import LOOSE, Raw, is_spelled_usually, raw_of
from splitbrain.harness.history.pieces import newlines, room


def raws_of_lines(data: bytes) -> list[Raw] | None:
    """Return the operations, or None if a line is neither blank nor one operation, or a string equals a keyword (apart.py)."""
    import numpy as np

    try:
        from splitbrain.harness.compiled.kernels import announce
        from splitbrain.harness.history.edn_json_kernels import rewrite
    except RuntimeError:  # no writable folder for compiled code
        return None
    announce(rewrite, "reading a large history in EDN")
    out, untranslated = room(2 * len(data) + 2, "u1"), np.empty((newlines(data, 0), 3), np.int64)
    size, others = rewrite(np.frombuffer(data, np.uint8), out, untranslated)
    raws: list[Raw] = []
    try:
        translated, taken = LOOSE.decode_lines(out[:size].data), 0
        # Merge the untranslated lines back in at their places.
        for before, begin, end in untranslated[:others].tolist():
            raws += translated[taken:before]
            taken = before
            if line := data[begin:end].strip():
                (fields,) = values(line if line.endswith(b"}") else b"")  # a trailing `#_` would discard the next line
                raws.append(raw_of(fields))
        (first,) = values(data[: data.find(b"\n") + 1 or None])
    except (EdnError, ValueError, msgspec.MsgspecError, RecursionError):
        return None
    return raws + translated[taken:] if is_spelled_usually(first) and marked(data) is data else None
