"""Recognises the log lines that show that a process died, for servers whose parent outlives them.

No exit confirms such a line, so a word like FATAL is not enough. A sign is a parent's report of a dead child, or what a runtime prints only
when it ends a program. It must begin the line's message, where no client's text stands.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from enum import IntEnum
from itertools import islice
from typing import NamedTuple

from splitbrain.checkers.log_records import ECHO, FATAL, MAX_LINE_CHARS, LogRecord, parse_record
from splitbrain.harness.core.colours import strip_colours
from splitbrain.harness.store.logs import PlacedLine

BATCH_LINES, FOLLOWING_LINES = 256, 12
# Where a sign must come from, if not from a line of the level FATAL.
BARE = "bare"  # a line without a prefix: shells and runtimes write to stderr, so a logger can only quote them
POSTGRES = "postgres"


class Death(IntEnum):
    """What a sign shows, from the weakest evidence of a crash to the strongest."""

    ORDERED = 0  # a manager is about to end a process on purpose
    POSSIBLE = 1  # an error that ends some programs, and that others survive
    UNNAMED = 2  # a process ended, which may be the server or a helper
    KILLED = 3  # a server's process was ended from outside, as for lack of memory
    ABORTED = 4
    TRAPPED = 5  # a segmentation fault or the like


class SignFormat(NamedTuple):
    """One kind of sign. `word` is in each such line, and is found fast. `pattern` begins its message, and `then` the lines after it."""

    death: Death
    word: str
    pattern: str
    then: str = ""
    origin: str = ""
    is_from_parent: bool = False


_TRAP_NUMBER, _TRAP_NAME = r"(?:4|7|8|11)\b", r"SIG(?:SEGV|BUS|ILL|FPE)\b"
_TRAP_PHRASES = ("Segmentation fault", "Bus error", "Illegal instruction", "Floating point exception")
_POSTGRES_CHILD = r'(?:[\w -]+|background worker "[^"]*") \(PID \d+\) '
_MYSQL = r"\S*(?:mysqld|mariadbd) got signal "
_REDIS = r"(?:Redis|Valkey|valkey|KeyDB) \S+ crashed by signal: "
_GUNICORN = r"Worker \(pid:\d+\) was sent "
_PHP_FPM = r"\[pool [^\]]+\] child \d+ exited on signal "
_APACHE = r"AH0005[12]: child pid \d+ exit signal [\w ]+ \("
_UWSGI = r"DAMN ! worker \d+ \(pid: \d+\) died, killed by signal "
_PM2 = r"PM2 log: App \[[^\]]+\] exited with code "
_NGINX = r"\d+#\d+: worker process \d+ exited on signal "


def _make_shell_format(death: Death, phrase: str) -> SignFormat:
    """Return the format in which bash, or else dash and ash, report a dead child."""
    return SignFormat(death, phrase, rf"\S+: line \d+: +\d+ {phrase}\b|{phrase}(?: \(core dumped\))?$", origin=BARE)


def _make_signal_formats(word: str, before_number: str) -> Iterator[SignFormat]:
    """Yield the formats of a parent that names the signal by its number. It may have sent SIGKILL itself, to a slow worker."""
    yield SignFormat(Death.TRAPPED, word, before_number + _TRAP_NUMBER)
    yield SignFormat(Death.ABORTED, word, rf"{before_number}6\b")


_PARENT_FORMATS = (
    SignFormat(Death.TRAPPED, "(PID ", rf"{_POSTGRES_CHILD}was terminated by signal {_TRAP_NUMBER}", origin=POSTGRES),
    SignFormat(Death.ABORTED, "(PID ", rf"{_POSTGRES_CHILD}was terminated by signal 6\b", origin=POSTGRES),
    SignFormat(Death.KILLED, "(PID ", rf"{_POSTGRES_CHILD}was terminated by signal (?!(?:1|2|3|15)\b)", origin=POSTGRES),
    SignFormat(Death.KILLED, "(PID ", rf"{_POSTGRES_CHILD}exited with exit code (?![01]\b)", origin=POSTGRES),  # 1 follows any FATAL
    SignFormat(Death.KILLED, "postmaster exit", r"FATAL: terminating connection due to unexpected postmaster exit", origin=POSTGRES),
    SignFormat(Death.KILLED, "mysqld_safe", r"mysqld_safe (?:mysqld|mariadbd) restarted$"),
    SignFormat(Death.TRAPPED, "not expected", rf"exited: \S+ \(terminated by {_TRAP_NAME}"),  # supervisord
    SignFormat(Death.ABORTED, "not expected", r"exited: \S+ \(terminated by SIGABRT"),
    SignFormat(Death.UNNAMED, "not expected", r"exited: \S+ \((?:terminated by SIGKILL|exit status [1-9])"),
    SignFormat(Death.TRAPPED, "Worker ", rf"{_GUNICORN}(?:{_TRAP_NAME}|code 139)"),
    SignFormat(Death.TRAPPED, "Worker ", rf"Worker with pid \d+ was terminated due to signal {_TRAP_NUMBER}"),
    SignFormat(Death.KILLED, "Worker ", rf"{_GUNICORN}(?:SIGKILL|SIGABRT|code 134)"),  # gunicorn aborts slow workers itself
    SignFormat(Death.TRAPPED, "PM2 log", rf"{_PM2}\[\d+\] via signal \[{_TRAP_NAME}"),
    SignFormat(Death.ABORTED, "PM2 log", rf"{_PM2}\[\d+\] via signal \[SIGABRT"),
    SignFormat(Death.UNNAMED, "PM2 log", rf"{_PM2}\[[1-9]"),
    *_make_signal_formats("exited on signal", _NGINX),
    *_make_signal_formats("exited on signal", _PHP_FPM),
    *_make_signal_formats("exit signal", _APACHE),
    *_make_signal_formats("DAMN", _UWSGI),
    *(_make_shell_format(Death.TRAPPED, phrase) for phrase in _TRAP_PHRASES),
    _make_shell_format(Death.ABORTED, "Aborted"),
    _make_shell_format(Death.UNNAMED, "Killed"),
)
_GO_TRACE = r"(?:.*\n)*?\n(?:goroutine \d+ .*|runtime stack):\n(?!runtime/debug\.Stack)"  # a handler that recovers calls debug.Stack
_SERVER_FORMATS = (
    SignFormat(Death.TRAPPED, "got signal", _MYSQL + _TRAP_NUMBER),
    SignFormat(Death.ABORTED, "got signal", rf"{_MYSQL}6\b"),
    SignFormat(Death.TRAPPED, "crashed by", _REDIS + _TRAP_NUMBER),
    SignFormat(Death.ABORTED, "crashed by", _REDIS),
    SignFormat(Death.ABORTED, "is not true", r"==> \S+:\d+ '.*' is not true$"),
    SignFormat(Death.ABORTED, "Guru Meditation", r"Guru Meditation: .* #\S+:\d+$"),
    SignFormat(Death.TRAPPED, "Got signal", rf"(?:Writing fatal message: )?\s*Got signal: {_TRAP_NUMBER}", origin=FATAL),  # MongoDB
    SignFormat(Death.ABORTED, "Got signal", r"(?:Writing fatal message: )?\s*Got signal: 6\b", origin=FATAL),
    SignFormat(Death.ABORTED, "aborting after", r"\s*\*\*\*aborting after \w+\(\) failure", origin=FATAL),
    SignFormat(Death.ABORTED, "Received signal", r"\(.*\) Received signal ", origin=FATAL),  # ClickHouse
    SignFormat(Death.ABORTED, "fatal error in thread", r"(?:\[[^\]]*\] ?)*fatal error in thread \[.*\], exiting"),  # OpenSearch
    SignFormat(Death.POSSIBLE, '"fatal"', r"", origin=FATAL),  # etcd
    SignFormat(Death.POSSIBLE, "[FTL]", r"", origin=FATAL),  # NATS
)
_RUNTIME_FORMATS = (
    SignFormat(Death.ABORTED, "Assertion ", r"[^\s:]+: [^\s:]+:\d+: .*: Assertion `.*' failed\.$|Assertion failed: .* \(\S+: \S+: \d+\)$"),
    SignFormat(Death.ABORTED, "terminate called", r"terminate called (?:after throwing an instance of '|without an active exception)"),
    SignFormat(Death.ABORTED, "double free", r"free\(\): double free detected in tcache|double free or corruption \(\S+\)$"),  # glibc
    SignFormat(Death.ABORTED, "detected ***", r"\*\*\* [\w ]+ detected \*\*\*: .*terminated$"),
    SignFormat(Death.ABORTED, "AddressSanitizer", r"==\d+==ERROR: AddressSanitizer: "),
    SignFormat(Death.ABORTED, "panic: ", r"panic: ", then=_GO_TRACE),
    SignFormat(Death.ABORTED, "fatal error: ", r"fatal error: ", then=_GO_TRACE),
    SignFormat(Death.TRAPPED, "SIG", rf"{_TRAP_NAME}: ", then=r"PC=0x"),
    SignFormat(Death.ABORTED, "SIG", r"SIGABRT: ", then=r"PC=0x"),
    SignFormat(Death.TRAPPED, " at pc=", rf"# +{_TRAP_NAME} \(0x\w+\) at pc="),  # Java
    SignFormat(Death.ABORTED, "Internal Error", r"# +Internal Error \(.*\), pid=\d+"),
    SignFormat(Death.ABORTED, "Terminating due", r"Terminating due to java\.lang\.OutOfMemoryError"),
    SignFormat(Death.KILLED, "insufficient memory", r"# There is insufficient memory for the Java Runtime Environment to continue"),
    SignFormat(Death.TRAPPED, "[BUG]", r"\S+: \[BUG\] (?:Segmentation fault|Bus Error|Illegal instruction) at 0x"),  # Ruby
    SignFormat(Death.ABORTED, "Fatal Python", r"Fatal Python error: ", then=r"(?:.*\n)*?(?:Current thread|Thread) 0x"),
    SignFormat(Death.ABORTED, "Kernel pid", r"Kernel pid terminated \(\w+\) \("),  # Erlang
    SignFormat(Death.KILLED, "_alloc: Cannot", r"\w+_alloc: Cannot (?:re)?allocate \d+ bytes of memory"),
    SignFormat(Death.ABORTED, "Unhandled exception. ", r"Unhandled exception\. [\w.]+", then=r"(?:.*\n)*?   at "),  # .NET
    SignFormat(Death.ABORTED, "Stack overflow.", r"Stack overflow\.$", then=r"(?:.*\n)*?   at "),
    SignFormat(Death.ABORTED, "JavaScript heap", r"FATAL ERROR: .* JavaScript heap out of memory$"),
    SignFormat(Death.POSSIBLE, "Node.js v", r"Node\.js v[\d.]+$"),  # ends an uncaught exception, but may also be a greeting
    SignFormat(Death.ABORTED, "fatal runtime", r"fatal runtime error: "),  # Rust
    SignFormat(Death.ABORTED, "panicked at", r"thread 'main' (?:\(\d+\) )?panicked at .*\.rs:\d+"),
    SignFormat(Death.POSSIBLE, "panicked at", r"thread '[^']*' (?:\(\d+\) )?panicked at "),
    SignFormat(Death.POSSIBLE, 'thread "main"', r'Exception in thread "main" '),
    SignFormat(Death.POSSIBLE, "Traceback (", r"Traceback \(most recent call last\):$", then=r".*, in (?:<module>|_run_module_as_main)\n"),
)
_ORDER_FORMATS = (
    SignFormat(Death.ORDERED, "immediate shutdown", r"received immediate shutdown request"),
    SignFormat(Death.ORDERED, "recalcitrant", r"issuing SIG\w+ to recalcitrant children"),
    SignFormat(Death.ORDERED, "aborting Postgres", r"Timeout during postmaster stop, aborting Postgres"),  # Patroni
    SignFormat(Death.ORDERED, "Shutdown complete", r"\S+: Shutdown complete"),  # mysqld_safe also restarts MySQL on request
    SignFormat(Death.ORDERED, "WORKER TIMEOUT", r"WORKER TIMEOUT \(pid:\d+\)"),  # gunicorn
)
_FORMATS = (
    *(form._replace(is_from_parent=True) for form in _PARENT_FORMATS),
    *_SERVER_FORMATS,
    *(form._replace(origin=BARE) for form in _RUNTIME_FORMATS),
    *_ORDER_FORMATS,
)
_WORDS = frozenset(form.word for form in _FORMATS)


class Sign(NamedTuple):
    """A line of a node's log, and what kind of sign it is."""

    line: PlacedLine
    form: SignFormat


def match_sign(lines: Sequence[str], position: int) -> SignFormat | None:
    """Return the kind of sign that one of these lines is, or None."""
    forms = [form for form in _FORMATS if form.word in lines[position]]
    if not forms:
        return None
    record = parse_record(lines[position])
    if record.level == ECHO:
        return None
    origins = ("", _classify_origin(lines[position], record))
    following = lines[position + 1 : position + 1 + FOLLOWING_LINES]
    return next((form for form in forms if form.origin in origins and _fits(form, record, following)), None)


def _classify_origin(line: str, record: LogRecord) -> str:
    if record.is_postgres:
        return POSTGRES
    return BARE if strip_colours(line).startswith(record.message) else record.level


def _fits(form: SignFormat, record: LogRecord, following: Sequence[str]) -> bool:
    if not re.match(form.pattern, record.message):
        return False
    return bool(re.match(form.then, "".join(f"{strip_colours(line[:MAX_LINE_CHARS])}\n" for line in following)))


def find_signs(log: Iterable[PlacedLine]) -> Iterator[Sign]:
    """Yield the signs in a log, of which only a few hundred lines are in memory at a time."""
    unread = iter(log)
    batch = list(islice(unread, BATCH_LINES + FOLLOWING_LINES))
    while batch:
        texts = [line.text for line in batch]
        joined = "\n".join(texts)
        words = [word for word in _WORDS if word in joined]
        positions = {position for word in words for position, text in enumerate(texts[:BATCH_LINES]) if word in text}
        for position in sorted(positions):
            if (form := match_sign(texts, position)) is not None:
                yield Sign(batch[position], form)
        batch = [*batch[BATCH_LINES:], *islice(unread, BATCH_LINES)]
