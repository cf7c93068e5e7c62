"""The errors shown to users, the exceptions that clients raise, and the exit codes.

Users should never see a traceback, so every mistake of the user or problem of the environment is a SplitbrainError. Bugs in Splitbrain are
assertions.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence

from splitbrain.harness.core.secrets.masking import mask, mask_distinctive

EXIT_VALID, EXIT_INVALID, EXIT_UNKNOWN, EXIT_INTERRUPTED, EXIT_USAGE, EXIT_INTERNAL = 0, 1, 2, 130, 254, 255
ERROR_PREFIX = "error: "
# How the supported servers say that the user lacks a privilege.
DENIED = re.compile(
    r"(permission|access|command) ?denied|must be owner|NOPERM|not authorized|ACCESS.REFUSED|NoAuth|security_exception", re.I
)


class SplitbrainError(Exception):
    """An error that is not a bug in Splitbrain, with a message for the user.

    seen     what went wrong, with the observed values
    left     the state that things were left in ("" if that does not matter)
    way_out  a hint: a command or action that fixes it
    """

    exit_code = EXIT_USAGE

    def __init__(self, seen: str, left: str = "", way_out: str = "") -> None:
        super().__init__(seen)
        self.seen, self.left, self.way_out = seen, left, way_out

    def __str__(self) -> str:
        parts = [part.rstrip(". ") for part in (self.seen, self.left) if part]
        text = ". ".join([*parts[:1], *(part[:1].upper() + part[1:] for part in parts[1:])]) + "."
        return mask_distinctive(f"{text}\nhint: {self.way_out.rstrip('.')}." if self.way_out else text)


class UsageError(SplitbrainError):
    """A wrong option, name or file: exit 254."""


class UnnamedFaultsError(UsageError):
    """A script has named no fault for a running system.

    faults        those that the run would have got
    copy_options  the options that select a copy of the system; none for pods
    """

    def __init__(self, seen: str, left: str, faults: Sequence[str], copy_options: Sequence[str]) -> None:
        hints = [f"test a disposable copy: {shlex.join(copy_options)}"] if copy_options else []
        hints += [f"allow its faults: --allow-faults {','.join(faults)}"] if faults else []
        super().__init__(seen, left, "; or ".join(hints))
        self.faults, self.copy_options = faults, copy_options


class SetupError(SplitbrainError):
    """The environment does not work (no Docker, a node never ready, an image that fails to build): exit 254."""


class AccessError(UsageError):
    """The system works, but refuses these options: login, permissions or TLS. Waiting does not help."""


class ProtectionError(UsageError):
    """A run would work, but would harm others who depend on the system. Nobody depends on a disposable copy."""


class NoStorageError(UsageError):
    """The system is set up to store nothing, so it has no write to lose. `reason` is a clause that begins with "it"."""

    def __init__(self, seen: str, left: str = "", way_out: str = "", reason: str = "it stores nothing") -> None:
        super().__init__(seen, left, way_out)
        self.reason = reason


class StartingError(SetupError):
    """The system is not ready, but has only just been started. Waiting may help."""


class LostError(SplitbrainError):
    """Docker, the helper container or the cluster was lost permanently during a run: exit 2."""

    exit_code = EXIT_UNKNOWN


class HistoryError(SplitbrainError):
    """An invalid history. The message names the file and the line."""


class Definite(Exception):
    """Raised by a client: the operation certainly had no effect. Completes `fail`."""

    ext: object = None  # if set, it becomes the completion's `ext`


class NotLeader(Definite):
    """Raised by a client: the node did nothing, because only the leader serves this request. Completes `fail`."""


class Compacted(Definite):
    """Raised by a client's watch: the requested changes were compacted away. Those after the revision `after` still exist."""

    def __init__(self, after: int) -> None:
        super().__init__("the changes that were asked for are compacted")
        self.after = after


class Indefinite(Exception):
    """Raised by a client: it is unknown whether the operation had an effect. Completes `info`."""

    ext: object = None  # if set, it becomes the completion's `ext`


class TooManyOrders(ValueError):
    """Raised by a witness verifier that has too many orderings to try, so it neither confirms nor rejects the witness."""


class Unsupported(Exception):
    """The cluster does not support this fault; the message says why and how to fix it. The fault is recorded as skipped."""


def is_denied(error: BaseException) -> bool:
    """Return whether a server has refused a request for lack of a privilege, so that repeating it cannot help."""
    return isinstance(error, AccessError) or (not isinstance(error, OSError) and DENIED.search(str(error)) is not None)


def summarize_error(error: BaseException) -> str:
    """Return the exception's type and the first line of its message, shortened and with secrets masked."""
    text = mask(str(error)).strip().splitlines()
    return f"{type(error).__name__}: {text[0][:160]}" if text else type(error).__name__


def format_error(message: str) -> str:
    """Return the message as a command prints it: "error: MESSAGE". A hint stays on its own line, and the prefix is never doubled."""
    return message if message.startswith(ERROR_PREFIX) else ERROR_PREFIX + message


def strip_error_prefix(output: str) -> str:
    """Return a child command's stderr without the prefixes of `format_error`, so that it can be quoted in another message."""
    return "\n".join(line.removeprefix(ERROR_PREFIX) for line in output.split("\n"))
