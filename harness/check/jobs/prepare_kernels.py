"""Compiles every kernel in advance, on several cores: into the cache, or for a release into the package.

A kernel is compiled for the types of its arguments, so compiled/signatures.tsv lists those with which the code calls each one.

    python -m splitbrain.harness.check.jobs.prepare_kernels     compiles for any CPU of this architecture, into compiled/shipped
"""

from __future__ import annotations

import os
import sys
from concurrent.futures import ProcessPoolExecutor
from importlib import import_module
from multiprocessing import get_context

from splitbrain.harness.check.jobs import background_compiler
from splitbrain.harness.check.jobs.background_compiler import COMPILER_MEMORY
from splitbrain.harness.compiled import cache, policy
from splitbrain.harness.compiled.kernels import Kernel
from splitbrain.harness.compiled.machine_code import ship_runtime
from splitbrain.harness.compiled.parallel import count_cores, read_cpu_quota
from splitbrain.harness.compiled.signatures import read_signatures
from splitbrain.harness.core.util.child_process import exit_with_parent
from splitbrain.harness.core.util.memory import measure_free_memory


def prepare_kernels(*, ship: bool = False) -> None:
    """Compile the listed kernels that are missing. With `ship` they go into the package."""
    # Kernels of one module call the same functions, which a process compiles only once.
    missing: dict[str, dict[str, list[str]]] = {}
    for (module, name), signatures in read_signatures().items():
        kernel = getattr(import_module(module), name)
        if isinstance(kernel, Kernel) and set(signatures) - set(kernel.read_shipped()) - set(() if ship else kernel.read_cache()):
            missing.setdefault(module, {})[name] = signatures
    if missing:
        policy.announce_compilation()
        background_compiler.stop()  # it would compile the same kernels
        count = max(1, int(min(count_cores(), read_cpu_quota(), measure_free_memory().size // COMPILER_MEMORY, len(missing))))
        with ProcessPoolExecutor(count, get_context("fork"), exit_with_parent, (os.getpid(),)) as pool:
            list(pool.map(_compile_module, missing, missing.values(), [ship] * len(missing)))


def _compile_module(module: str, signatures_by_name: dict[str, list[str]], ship: bool) -> None:
    for name, signatures in signatures_by_name.items():
        kernel = getattr(import_module(module), name)
        if ship:
            kernel.ship(signatures)
        else:
            kernel.load(signatures)


if __name__ == "__main__":
    assert "numba" not in sys.modules, "numba reads these variables when it is imported"
    os.environ |= {"NUMBA_CPU_NAME": "generic", "NUMBA_CPU_FEATURES": ""}
    prepare_kernels(ship=True)
    ship_runtime()
    print(f"the kernels are in {cache.SHIPPED_FOLDER}")
