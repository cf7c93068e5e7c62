"""Packs a script into one file for a machine where Splitbrain is not installed, together with the shared modules that it imports."""

from __future__ import annotations

from pathlib import Path

from splitbrain.harness.core.util import file_probe, json_lines, multiplexer, procfs, sdk_output

SHARED_MODULES = (file_probe, json_lines, multiplexer, procfs, sdk_output)

# Python imports a module that is already in sys.modules without looking for its packages. The script itself comes last.
LOADER = """# Splitbrain's {name}, with the modules that it imports.
import sys, types
for name, source in {sources!r}.items():
    exec(compile(source, name, "exec"), vars(sys.modules.setdefault(name, types.ModuleType(name))))
"""


def pack_script(path: Path) -> bytes:
    """Return a program that runs the script. Besides the standard library, that may use `from ... import` on SHARED_MODULES."""
    script = path.read_text()
    shared = {module.__name__: Path(str(module.__file__)).read_text() for module in SHARED_MODULES if module.__name__ in script}
    return LOADER.format(name=path.name, sources={**shared, "__main__": script}).encode()
