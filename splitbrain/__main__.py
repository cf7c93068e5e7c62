"""The command `splitbrain`. Every error ends in one of the documented exit codes, never in a traceback.

Why it exists  argument parsers exit with 2 and import errors with 1 by themselves, which scripts would read as "unknown" and "invalid".
Relies on      the exit codes: 0 valid, 1 invalid, 2 unknown, 130 interrupted, 254 usage or set-up, 255 internal.
"""

from __future__ import annotations

import codecs
import contextlib
import errno
import gc
import io
import os
import stat
import sys
from typing import Any

# These start nodes or helpers, or change a system, and must clean up even if their terminal is closed.
CLEANING_COMMANDS = ("demo", "run", "maelstrom", "client-check", "prepare", "look", "fault", "heal", "doctor")
SERIES_COMMANDS = ("matrix", "pacelc", "track", "shrink", "search")


def entry() -> None:
    """Run the command line and exit immediately: freeing a large history object by object would only take time."""
    from splitbrain.harness import history

    history.own_process = sys.argv[1:2] in (["check"], ["explain"], ["run"], ["open"])
    if sys.argv[1:2] in (["check"], ["explain"], ["convert"]):  # they start no other program, and make many objects but little garbage
        os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")  # numpy's threads would spin for a tenth of a second, and get no work
        gc.set_threshold(100_000, 50, 1000)
    _escape_unencodable_output()
    command = sys.argv[1] if len(sys.argv) > 1 else ""
    must_clean_up = command in CLEANING_COMMANDS or command in SERIES_COMMANDS
    if must_clean_up or command in ("check", "explain", "--spawned-run"):
        sys.stdout, sys.stderr = _ignore_closed_pipe(sys.stdout), _ignore_closed_pipe(sys.stderr)
    if command == "--spawned-run":
        from splitbrain.harness.run.supervise import run_spawned

        run_spawned(*map(int, sys.argv[2:]))
    with contextlib.ExitStack() as stack:
        if must_clean_up:
            from splitbrain.harness.core.util.hangup import interrupt_on_hangup

            stack.enter_context(interrupt_on_hangup())
        code = guarded(sys.argv[1:], is_recorded=must_clean_up and command != "heal")
        for stream in (sys.stdout, sys.stderr):
            with contextlib.suppress(OSError, ValueError):  # the reader has closed the pipe
                stream.flush()
        if code != 130:  # after Ctrl-C, the user expects everything to stop
            _start_background_compiler()
        os._exit(code)


def _escape_unencodable_output() -> None:
    """Print what the output's encoding lacks as an escape. JSON's kind, since `backslashreplace` would make `--json` invalid."""

    def escape(error: UnicodeError) -> tuple[str, int]:
        import json

        assert isinstance(error, UnicodeEncodeError), "output is only encoded"
        return json.dumps(error.object[error.start : error.end])[1:-1], error.end

    codecs.register_error("json-escape", escape)
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="json-escape")


def _start_background_compiler() -> None:
    """Leave a process that compiles the kernels, if a check of this command was slow without them."""
    # A command that has not imported the module has checked nothing, and need not pay for the import.
    if (module := sys.modules.get("splitbrain.harness.check.jobs.background_compiler")) is not None:
        with contextlib.suppress(Exception, KeyboardInterrupt):  # the verdict is printed, so nothing may change the exit code
            module.start_if_requested()


class _Output(io.FileIO):
    """Drops what nobody reads any more, because the pipe or the terminal is closed."""

    def write(self, data: Any, /) -> int:
        try:
            return super().write(data)
        except ConnectionError:
            return len(data)
        except OSError as error:
            # A terminal that has hung up fails `isatty`. In a file, EIO means that wanted output was lost.
            if error.errno == errno.EIO and stat.S_ISCHR(os.fstat(self.fileno()).st_mode):
                return len(data)
            raise


def _ignore_closed_pipe(stream: Any) -> Any:
    """Return the same stream, made to outlive its reader: `| head` or a closed terminal must neither end a clean-up nor hide INVALID."""
    if stream is None:
        return stream
    stream.flush()
    buffer = io.BufferedWriter(_Output(stream.fileno(), "w", closefd=False))
    return io.TextIOWrapper(buffer, stream.encoding, stream.errors, line_buffering=stream.line_buffering or stream.write_through)


def guarded(arguments: list[str], is_recorded: bool = False) -> int:
    """Run the command line; the exit code. If it `is_recorded`, `heal` finds all that it creates."""
    try:
        from splitbrain.harness.cli.main import main

        if not is_recorded:
            return main(arguments)
        from splitbrain.harness.core.util.command_record import record_command

        with record_command():
            return main(arguments)
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)
        return 130
    except BrokenPipeError:  # `splitbrain show RUN | head`
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 0
    except SystemExit as end:
        return end.code if isinstance(end.code, int) else 255
    except BaseException as error:
        return _internal(error)


def _internal(error: BaseException) -> int:
    """A bug in Splitbrain, or a mistake in a user's file: one sentence, and an exit code that says which."""
    from splitbrain.harness.core.util.user_code import report_unexpected_error

    return report_unexpected_error(error)


if __name__ == "__main__":
    entry()
