"""A lane is a child process that plays rows on one copy, until it is dismissed or finds its copy unfit for the next row.

A copy needs a process of its own, because it sets variables and confines the process's connections. The first lane borrows the command's
copy; any other starts and removes its own. The command sends a lane one `Attempt` at a time, and gets the messages below. A lane has its
own process group, so only the command interrupts it. If the command dies, the lane is interrupted too, and removes its copy.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from multiprocessing import Pipe
from multiprocessing.connection import Connection
from pathlib import Path
from typing import NamedTuple, NoReturn

from splitbrain.harness.core.errors import SplitbrainError, summarize_error
from splitbrain.harness.core.secrets.masking import get_registered_secrets, mask, register_secrets
from splitbrain.harness.core.util.child_process import exit_with_parent
from splitbrain.harness.core.util.interrupts import SIGNALS, defer_first_interrupt
from splitbrain.harness.experiments.assessment.player import Attempt, Player, Unfit
from splitbrain.harness.experiments.assessment.progress import hide_progress
from splitbrain.harness.experiments.assessment.stage import Stage
from splitbrain.harness.store.assessment import Part

DEATH_SIGNAL_S = 10.0


class Ready(NamedTuple):
    """Its copy is up."""


class Begun(NamedTuple):
    """Its row has got a folder."""

    part: Part


class Played(NamedTuple):
    """Its row is over, perhaps by an interruption. A copy that is `unfit` suits only the rows in sequence, if any."""

    attempt: Attempt
    unfit: Unfit | None = None


class Leaving(NamedTuple):
    """It takes no more rows, and removes its copy."""

    unfit: Unfit | None = None
    error: str = ""


Message = Ready | Begun | Played | Leaving


class Brief(NamedTuple):
    """What all lanes have in common. `stage` is the command's; the others are as for `Player`."""

    stage: Stage
    folder: Path
    risks: Mapping[str, str]


class Lane:
    """The command's end of a lane. The constructor forks, so no thread may be running. It raises OSError if that fails.

    `work` is what the child does; `others` are the lanes that exist already.
    """

    def __init__(self, work: Callable[[Connection], None], others: list[Lane]) -> None:
        self.connection, theirs = Pipe()
        self._signals = 0
        sys.stdout.flush()
        sys.stderr.flush()
        parent = os.getpid()
        old_mask = signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)  # until the child has its own handlers
        try:
            self.pid = os.fork()
            if self.pid == 0:
                for lane in (self, *others):  # or those would never see the command hang up
                    lane.connection.close()
                _run_child(work, theirs, parent)
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, old_mask)
            theirs.close()

    def send(self, attempt: Attempt | None) -> None:
        """Let it play a row, or dismiss it."""
        with contextlib.suppress(OSError):  # `receive` reports its death
            self.connection.send(attempt)

    def receive(self) -> Message | None:
        """Return its next message, or None once it has ended."""
        try:
            received: tuple[Message, set[str]] = self.connection.recv()
        except (EOFError, OSError):
            return None
        message, secrets = received
        register_secrets(secrets)  # a copy may have passwords of its own
        return message

    def interrupt(self, times: int = 1) -> None:
        """Interrupt it, unless it has been that often. A second time abandons its clean-up."""
        if self._signals < times:
            self._signals += 1
            os.kill(self.pid, signal.SIGTERM)
            self.send(None)  # Python drops an interruption that strikes in a finalizer, and the lane would then wait for ever

    def reap(self) -> None:
        """Wait for its end."""
        self.connection.close()
        os.waitpid(self.pid, 0)


def _run_child(work: Callable[[Connection], None], connection: Connection, parent: int) -> NoReturn:
    """Never unwind the stack of the command, which holds its copy."""
    try:
        os.setpgid(0, 0)
        for number in SIGNALS:
            signal.signal(number, signal.default_int_handler)
        exit_with_parent(parent, signal.SIGTERM)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, SIGNALS)
        work(connection)
    finally:
        os._exit(0)


def work_on_own_copy(brief: Brief, connection: Connection) -> None:
    """Be a lane that starts a copy."""
    resources = ExitStack()
    try:
        with _report_leaving(connection):
            with hide_progress():
                stage = brief.stage.open_twin(resources)
            _play_rows(_make_player(brief._replace(stage=stage), connection), connection)
    finally:
        with hide_progress():
            resources.close()


def work_on_borrowed_copy(brief: Brief, unfit: Unfit | None, connection: Connection) -> None:
    """Be the lane that has the command's copy, which is `unfit` or not. If it stays fit, it is left for the episodes."""
    command = os.getppid()
    player = _make_player(brief, connection)
    player.take_back(unfit)
    try:
        with _report_leaving(connection):
            _play_rows(player, connection)
    finally:
        if player.unfit is not None or os.getppid() != command:
            brief.stage.remove_copy_early()


def _make_player(brief: Brief, connection: Connection) -> Player:
    return Player(brief.stage, brief.folder, brief.risks, lambda part: _tell(connection, Begun(part)))


def _play_rows(player: Player, connection: Connection) -> None:
    """Play what the command sends. It also decides when there is room to remove a copy that a row has spoiled, and to start another."""
    if player.unfit is not None:
        _tell(connection, Leaving(player.unfit))
        return
    _tell(connection, Ready())
    while (attempt := _await_order(connection)) is not None and player.is_fit_for(attempt.part):
        try:
            player.play_row(attempt)
        except KeyboardInterrupt:
            _tell(connection, Played(attempt))
            raise
        _tell(connection, Played(attempt, player.unfit))
    _tell(connection, Leaving(player.unfit))


def _await_order(connection: Connection) -> Attempt | None:
    try:
        attempt: Attempt | None = connection.recv()
    except (EOFError, OSError):
        # The command is dying. Its signal is to strike here, and not in the clean-up.
        time.sleep(DEATH_SIGNAL_S)
        return None
    return attempt


@contextlib.contextmanager
def _report_leaving(connection: Connection) -> Iterator[None]:
    """Tell the command what has broken off the block. It then plays the row itself, and reports the error if that recurs."""
    try:
        yield
    except KeyboardInterrupt:
        _tell(connection, Leaving())
    except SplitbrainError as error:
        _tell(connection, Leaving(error=mask(error.seen)))
    except Exception as error:
        _tell(connection, Leaving(error=mask(summarize_error(error))))


def _tell(connection: Connection, message: Message) -> None:
    with defer_first_interrupt(), contextlib.suppress(OSError):  # the command may be dead
        connection.send((message, get_registered_secrets()))
