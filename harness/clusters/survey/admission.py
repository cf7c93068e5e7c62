"""Decides from a preflight check whether Splitbrain may write to a running system. URLs, containers and pods share these rules.

A system that is still starting is waited for. What the writes reach is printed before the user is asked, a `risk` needs consent wherever
the system runs, and a share of the free connections is left to the application.
"""

from __future__ import annotations

import math
import re
import signal
import sys
from collections.abc import Iterable, Mapping

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis.fault_gate import format_warnings
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.secrets.masking import mask_distinctive
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.formatting import escape_line, format_count

NOTHING_WRITTEN = "nothing was written"
CONSENT_HINT = "if you agree to the above, add --yes"
CHANGE_FILES_HINT = "change that in the Compose file, or with --set-up COMMAND"
APPLICATION_SHARE, MIN_APPLICATION_CONNECTIONS = 1 / 3, 2  # of the connections that are free before a run
STATUS_CLIENTS = 1  # on each server, beside the load's: set-up, readiness, roles and clean-up
MIN_FITTED_CLIENTS = 2  # a single client conflicts with nobody
STARTUP_LIMIT_S, STARTUP_POLL_S = 60.0, 0.5
# How the supported servers say that they are starting.
STARTING = re.compile(
    r"starting up|is starting|not yet (accepting|prepared)|in recovery mode|\bLOADING\b|(?i:not ?initiali[sz]ed)|not currently serving"
    r"|No cluster leader|(master|cluster_manager)_not_discovered|temporarily unavailable|(?<![:.\w])503\b"
)


def print_notices(lines: Iterable[str]) -> None:
    """Print lines that the user must see even with --quiet."""
    for line in lines:
        print(escape_line(mask_distinctive(line)), file=sys.stderr, flush=True)


def note_missing_survey(target: type[Target], survey: Survey) -> Survey:
    """Return the survey, which says so if the target has no preflight check: its silence must not be read as safety."""
    if target.survey is not Target.survey or target.preflight is not Target.preflight:
        return survey
    return survey._replace(hidden=(f"the target {target.name} has no `survey`, so nothing checks what else its writes reach",))


def fit_survey_to_copy(survey: Survey) -> Survey:
    """Return the survey without what only protects data and other users. What keeps a run from working stays."""
    if survey.safe_on_copy:
        survey = survey._replace(unsafe="", way_out="")
    about_timing = tuple(text for text in survey.hidden if "-o T=" in text)
    return survey._replace(risk="", reaches=(), hidden=about_timing)


def describe_reach(survey: Survey) -> list[str]:
    """Return a line for each other thing that a run's writes reach, and for each question that the check left open."""
    return [
        *(f"also reached: {text}" for text in survey.reaches),
        *(f"not checked: {text}" for text in survey.hidden),
        *([f"risk: {survey.risk}"] if survey.risk else []),
    ]


def format_unchecked_risk(why: str) -> str:
    """Return the risk of writing to a system whose preflight check failed."""
    return f"the preflight check failed, so what the writes reach is unknown ({why})"


def can_ask() -> bool:
    """Return whether a user is at a terminal."""
    return sys.stdin is not None and sys.stdin.isatty() and sys.stderr.isatty()


def is_agreed(question: str) -> bool:
    """Ask the user, and return whether the answer is yes. Without a terminal it is no."""
    if not can_ask():
        return False
    print(f"{escape_line(question)} [y/N] ", end="", file=sys.stderr, flush=True)
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)  # an event loop's handler would wait for the answer
    try:
        return sys.stdin.readline().strip().lower() in ("y", "yes")
    except OSError:  # the terminal was closed
        return False
    finally:
        signal.signal(signal.SIGINT, handler)


def confirm_dangerous_faults(dangerous: Mapping[str, str], confirmed: bool) -> list[str]:
    """Print and return the warnings about faults that the user has named. Raise UsageError if a user at a terminal declines them.

    Without a terminal they are injected, since a script has asked for them. `confirmed` is --yes.
    """
    warnings = format_warnings(dangerous)
    print_notices(f"warning: {text}" for text in warnings)
    names = ", ".join(dangerous)
    if dangerous and not confirmed and can_ask() and not is_agreed(f"Inject {names} anyway?"):
        raise UsageError(f"injecting {names} was not confirmed", "no fault was injected", CONSENT_HINT)
    return warnings


def count_usable_connections(free: int) -> int:
    """Return how many of a server's free connections Splitbrain may open."""
    return max(0, free - max(MIN_APPLICATION_CONNECTIONS, math.ceil(free * APPLICATION_SHARE)))


def count_client_connections(survey: Survey) -> int:
    """Return how many connections a run's clients may open to one server; 0 if there is no known limit, or no room."""
    return max(0, count_usable_connections(survey.free_connections or 0) - STATUS_CLIENTS * survey.connections_per_client)


def describe_free_connections(free: int) -> str:
    """Return how the free connections are shared."""
    left = free - count_usable_connections(free)
    return f"this user may open {format_count(free, 'more connection')}" + (f", and Splitbrain leaves {left:,} free" if left else "")


def check_connections(survey: Survey, needed: int, what: str) -> None:
    """Raise UsageError if `what`, which needs this many connections, would take those that are left to the application."""
    if (free := survey.free_connections) is not None and needed > count_usable_connections(free):
        message = f"{what} needs {needed} connections, but {describe_free_connections(free)}"
        raise UsageError(message, NOTHING_WRITTEN, "raise the connection limit, or use a user with a higher one")


def fit_clients(survey: Survey, clients: int, may_reduce: bool) -> int:
    """Return how many clients may run, each connected to each server. Raise UsageError if that is too few."""
    free, each = survey.free_connections, survey.connections_per_client
    if free is None or clients <= (room := count_client_connections(survey) // each):
        return clients
    if may_reduce and room >= MIN_FITTED_CLIENTS:
        return room
    needed = f"{format_count(clients, 'client')} and the status queries need {(clients + STATUS_CLIENTS) * each} connections"
    hint = "raise the connection limit, or use a user with a higher one"
    hint = f"add --concurrency {room}, or {hint}" if room > 0 else f"{hint}; not even --concurrency 1 fits"
    raise UsageError(f"{needed}, but {describe_free_connections(free)}", NOTHING_WRITTEN, hint)


def has_room_for(survey: Survey, clients: int) -> bool:
    """Return whether this many clients, each connected to each server, leave the application its share of the connections."""
    return survey.free_connections is None or clients * survey.connections_per_client <= count_client_connections(survey)


def describe_fewer_clients(survey: Survey, wanted: int, fitted: int) -> str:
    """Return the note about a number of clients that `fit_clients` has reduced."""
    return f"note: the run uses {fitted} clients instead of {wanted}, because {describe_free_connections(survey.free_connections or 0)}"


class StartupWait:
    """The wait for a system that may still be starting. `chosen_s` is the user's `ready_timeout`, which replaces every limit."""

    def __init__(self, chosen_s: float | None) -> None:
        self._chosen_s, self._start, self._is_announced = chosen_s, clock.monotonic(), False

    def should_retry(self, reason: str, limit_s: float) -> bool:
        """Return whether less than `limit_s` has passed since the first attempt. The first time, print why the command waits."""
        limit_s = limit_s if self._chosen_s is None or limit_s <= 0 else self._chosen_s
        if clock.monotonic() - self._start >= limit_s:
            return False
        if not self._is_announced:
            print_notices([f"waiting up to {limit_s:.0f} s (-o ready_timeout), in case it is still starting: {reason}"])
        self._is_announced = True
        return True
