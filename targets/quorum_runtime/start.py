"""Entry point of a node's program: `python3 -I start.py CONFIG [PATTERN_FOLDER]`.

Splitbrain is not installed on a node, and the program's files lie in a folder with an arbitrary name. This script registers that folder
under the runtime's usual package name, so that the files can import each other. The local cluster runs the files where they are in the
source tree, so there the pattern files lie in a second folder, which becomes part of the same package.
"""

from __future__ import annotations

import importlib
import os
import sys
import types

PACKAGE = "splitbrain.targets.quorum_runtime"

if __name__ == "__main__":
    for name in ("splitbrain", "splitbrain.targets", PACKAGE):
        sys.modules[name] = types.ModuleType(name)
    sys.modules[PACKAGE].__path__ = [os.path.dirname(os.path.abspath(__file__)), *sys.argv[2:]]
    importlib.import_module(PACKAGE + ".serve").main(sys.argv[1])
