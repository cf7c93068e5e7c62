"""Calls users' code (targets, workloads, faults, checkers), and reports its errors with file and line.

A typo in a user's target must not look like a bug in Splitbrain, or end a run without a message. User code is every file that the registry
has loaded, and the modules in or below its folder.
"""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Awaitable, Callable
from functools import cache
from pathlib import Path
from types import TracebackType
from typing import Any, TypeVar

from splitbrain.harness.core.errors import ERROR_PREFIX, EXIT_INTERNAL, EXIT_USAGE, UsageError, format_error, summarize_error
from splitbrain.harness.core.secrets.masking import mask

T = TypeVar("T")
SHOWN_NAME_LENGTH = 40
PROGRAMMING_ERRORS = (NameError, ImportError, SyntaxError, NotImplementedError)  # other exceptions may come from a node that is starting
_folders: set[str] = set()  # folders of the files that the registry has loaded
PACKAGE_FOLDER = os.path.join(os.path.dirname(os.path.abspath(sys.modules["splitbrain"].__file__ or "")), "")


def register_user_file(path: Path) -> None:
    """Register a user's file that is being loaded."""
    _folders.add(os.path.dirname(os.path.abspath(path)) + os.sep)


async def call_hook(method: Callable[..., Awaitable[T]], *arguments: Any) -> T:
    """Call a method that may be async or not; a blocking one runs in a thread."""
    import inspect

    if inspect.iscoroutinefunction(method):
        return await method(*arguments)
    outcome: Any = await call_in_thread(method, *arguments)
    return await outcome if inspect.isawaitable(outcome) else outcome  # type: ignore[no-any-return]


async def call_in_thread(method: Callable[..., T], *arguments: Any) -> T:
    """Call the method in a daemon thread. In the loop's pool, a call that never returns would block a worker and the run's exit."""
    import asyncio
    import contextvars
    import threading
    from concurrent.futures import Future

    outcome: Future[T] = Future()

    def call() -> None:
        if outcome.set_running_or_notify_cancel():
            try:
                outcome.set_result(method(*arguments))
            except StopIteration as error:  # an asyncio future cannot hold it
                outcome.set_exception(RuntimeError("StopIteration").with_traceback(error.__traceback__))
            except BaseException as error:
                outcome.set_exception(error)

    threading.Thread(target=contextvars.copy_context().run, args=(call,), daemon=True).start()
    return await asyncio.wrap_future(outcome)


def reject_async_hooks(cls: type, base: type) -> None:
    """Raise UsageError if `cls` overrides a synchronous method of `base` with `async def`: no event loop would run it."""
    _reject_async_hooks(cls, base)


@cache  # an assessment loads its target hundreds of times
def _reject_async_hooks(cls: type, base: type) -> None:
    import inspect

    for name in vars(base):
        if inspect.iscoroutinefunction(getattr(cls, name, None)) and not inspect.iscoroutinefunction(getattr(base, name)):
            message = f"{cls.__name__}.{name} is async, but it is called without an event loop"
            raise UsageError(message, way_out=f"write `def {name}` instead of `async def {name}`")


def describe_hook_bug(name: str, error: BaseException) -> str:
    """Describe a programming error in a target's method. Return "" if a node that is down or lagging may have caused it."""
    if not isinstance(error, (*PROGRAMMING_ERRORS, TypeError, AttributeError)):
        return ""
    location = locate_in_user_code(error)
    return f"the target's {name} failed{f' ({location})' if location else ''}: {summarize_error(error)}"


def locate_in_user_code(error: BaseException) -> str:
    """Return where in a user's file the error was raised, "mydb.py, line 12, in ready", or "" if it was raised elsewhere."""
    user_frame = _find_user_frame(error.__traceback__)
    if user_frame is None:
        return ""
    code = user_frame.tb_frame.f_code
    in_function = f", in {code.co_name}" if code.co_name != "<module>" else ""
    return f"{os.path.relpath(code.co_filename)}, line {user_frame.tb_lineno}{in_function}"


def to_user_error(error: BaseException) -> UsageError | None:
    """Convert an exception from the user's code to a UsageError. Return None if it was raised elsewhere."""
    location = locate_in_user_code(error)
    return UsageError(f"{location}: {type(error).__name__}: {mask(str(error))}", way_out="fix that line") if location else None


def _explain_long_name(error: BaseException) -> UsageError | None:
    """Return a UsageError if a file's name was too long. Even asking whether such a file exists raises, wherever an argument is a path."""
    if not isinstance(error, OSError) or error.errno != errno.ENAMETOOLONG:
        return None
    beginning = mask(str(error.filename))[:SHOWN_NAME_LENGTH]
    return UsageError(f"the name {beginning}… is too long for a file", way_out="use a shorter one; most file systems allow 255 bytes")


def report_unexpected_error(error: BaseException) -> int:
    """Report an unexpected exception and return the exit code.

    One from the user's code is printed with its line. Any other is a bug in Splitbrain, and its traceback is saved to a file.
    """
    if (user_error := to_user_error(error) or _explain_long_name(error)) is not None:
        print(format_error(str(user_error)), file=sys.stderr, flush=True)
        return EXIT_USAGE
    import tempfile
    import traceback

    with tempfile.NamedTemporaryFile("w", prefix="splitbrain-bug-", suffix=".txt", delete=False) as file:
        file.write(mask("".join(traceback.format_exception(error))))
    print(
        f"{ERROR_PREFIX}Splitbrain itself failed: {type(error).__name__}: {mask(str(error))}. "
        "This is a bug in Splitbrain; there is no verdict.\n"
        f"hint: the details are in {file.name}; please report them. Recorded data is kept: splitbrain check RUN.",
        file=sys.stderr,
        flush=True,
    )
    return EXIT_INTERNAL


def _find_user_frame(frames: TracebackType | None) -> TracebackType | None:
    """Return the innermost frame in a user's file, or None if that called Splitbrain. Errors in libraries count as the user's."""
    user_frame = None
    while frames is not None:
        file = frames.tb_frame.f_code.co_filename
        if file.startswith(PACKAGE_FOLDER):
            user_frame = None
        elif any(file.startswith(folder) for folder in _folders) and f"{os.sep}site-packages{os.sep}" not in file:
            user_frame = frames
        frames = frames.tb_next
    return user_frame
