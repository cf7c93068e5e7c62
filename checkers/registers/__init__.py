"""The register checker: whether some order of a key's operations respects real time and explains every answer.

If a weaker model was promised, it also asks `sequential` or `sessions`. Both build on `linearizable`, so this package lies above all three.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr

__getattr__ = lazy_getattr(__name__, LinearizableRegister="checker")
