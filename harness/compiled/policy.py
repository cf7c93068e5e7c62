"""Decides whether array code is used, and what happens when a kernel is not compiled yet.

Code that uses kernels only for speed begins with `if not use_kernels(): return None`, and its caller then takes the plain path. That is all
that it must do: whoever set the policy catches `NotCompiled` and starts again (harness/check/jobs/first_check.py). A kernel that the
verdict needs, such as the search of a hard key, is called without asking.

This module imports neither numpy nor LLVM, which take longer to load than a small check takes.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from enum import Enum, auto
from typing import TypeVar

from splitbrain.harness.compiled import cache

MODE_VARIABLE, MODES = "SPLITBRAIN_KERNELS", ("auto", "foreground", "compile", "plain")
T = TypeVar("T")


class Policy(Enum):
    """What `use_kernels` returns, and what the call of a kernel that is not compiled does.

    policy    use_kernels   the call
    COMPILE   True          compiles
    TRY       True          compiles, since there is no plain path to go back to; `use_kernels` changes the policy to CACHED
    CACHED    True          raises NotCompiled
    PLAIN     False         compiles
    NEVER     False         raises NotCompiled
    """

    COMPILE = auto()
    TRY = auto()
    CACHED = auto()
    PLAIN = auto()
    NEVER = auto()


class NotCompiled(BaseException):
    """A kernel is missing, and the policy forbids compiling it. It is no `Exception`, so that no handler reports it as a failure."""


_policy: ContextVar[Policy | None] = ContextVar("kernel policy", default=None)
_announced = False
in_background = False  # True in a process that compiles while nobody waits for it
# Entered for each compilation. A checker's process replaces it, to suspend its limits (harness/check/jobs/budget.py).
around_compilation: Callable[[], AbstractContextManager[None]] = nullcontext


def is_jit_disabled() -> bool:
    """Return whether kernels run as Python functions, which is numba's switch for debugging."""
    return os.environ.get("NUMBA_DISABLE_JIT", "0") not in ("", "0")


def get_mode() -> str:
    """Return the user's choice, which should be one of MODES."""
    return os.environ.get(MODE_VARIABLE) or "auto"


def make_command_environment() -> dict[str, str]:
    """Return the environment for a `splitbrain` command that is one step of a program. It then leaves no background compiler."""
    return os.environ | ({MODE_VARIABLE: "foreground"} if get_mode() == "auto" else {})


def get_policy() -> Policy:
    """Return the policy of this thread."""
    return _policy.get() or (Policy.PLAIN if get_mode() == "plain" else Policy.COMPILE)


def set_policy(policy: Policy | None) -> None:
    """Set the policy of this thread, and of the processes that it forks. None restores the default."""
    _policy.set(policy)


@contextmanager
def apply_policy(policy: Policy) -> Iterator[None]:
    """Set the policy for a block."""
    token = _policy.set(policy)
    try:
        yield
    finally:
        _policy.reset(token)


def use_kernels() -> bool:
    """Return whether to take a path that needs kernels. Ask after testing that the input is large enough, and before importing numpy."""
    policy = get_policy()
    if policy in (Policy.TRY, Policy.CACHED):
        set_policy(Policy.CACHED)
        if cache.is_empty() and not is_jit_disabled():  # saves the first check from loading numpy and LLVM to find that out
            raise NotCompiled
    return policy not in (Policy.PLAIN, Policy.NEVER)


def run_without_compiling(work: Callable[[], T]) -> T:
    """Return `work()`, from cached kernels or else from the plain path. Raise NotCompiled if even that needs a missing kernel."""
    try:
        with apply_policy(Policy.NEVER if get_mode() == "plain" else Policy.CACHED):
            return work()
    except NotCompiled:
        pass  # leave the handler first: its traceback holds what `work` has read
    with apply_policy(Policy.NEVER):
        return work()


@contextmanager
def permit_compilation() -> Iterator[None]:
    """Surround the compilation of a kernel. Raise NotCompiled if the policy forbids it."""
    if get_policy() in (Policy.CACHED, Policy.NEVER):
        raise NotCompiled
    announce_compilation()
    with around_compilation():
        yield


def announce_compilation() -> None:
    """Tell the user why the command pauses, once per process."""
    global _announced
    if not _announced:
        _announced = True
        print("compiling code for large histories (only once; `splitbrain prepare --kernels` does this in advance)", file=sys.stderr)
        sys.stderr.flush()
