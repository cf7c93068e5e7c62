"""Lists the servers and their bugs.

A server is a package with `target.py`, `bugs.py` and `set_aside_bugs.py`. A bug is a subclass of the correct core in one of the last two,
with its own `name`, `says`, `source` and `needs`. A second batch is in files whose names begin with `later_`.
"""

from __future__ import annotations

import importlib
from dataclasses import dataclass
from pathlib import Path

from testkit.consensus.core import Core

FOLDER = Path(__file__).resolve().parent
TARGETS: dict[str, Path] = {server: FOLDER / server / "target.py" for server in ("raft", "backup")}
BATCHES = FIRST, LATER = "", "later_"  # how the names of their files begin


@dataclass(frozen=True)
class Bug:
    """A mistake that `-o bug=NAME` switches on."""

    server: str
    name: str
    says: str  # the mistake, in one sentence
    source: str  # the published bug that it is modelled on, or the rule that it breaks
    needs: list[list[str]]  # it shows only after one fault of each group
    set_aside: bool  # it only measures, and must not guide work on the schedules
    target: Path
    core: type[Core]


def list_bugs(server: str = "", batch: str = FIRST) -> list[Bug]:
    """Return one batch of the bugs of one server, or of all."""
    bugs = []
    for name in [server] if server else TARGETS:
        bugs += _read_bugs(name, f"{batch}bugs", set_aside=False)
        bugs += _read_bugs(name, f"{batch}set_aside_bugs", set_aside=True)
    return bugs


def _read_bugs(server: str, module_name: str, set_aside: bool) -> list[Bug]:
    if not (FOLDER / server / f"{module_name}.py").exists():
        return []
    module = importlib.import_module(f"testkit.consensus.{server}.{module_name}")
    own_classes = [value for value in vars(module).values() if isinstance(value, type) and value.__module__ == module.__name__]
    return [
        Bug(server, core.name, core.says, core.source, [list(group) for group in core.needs], set_aside, TARGETS[server], core)
        for core in own_classes
        if issubclass(core, Core) and "name" in vars(core)
    ]
