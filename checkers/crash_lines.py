"""Finds the reason for a crash in a process's last lines of output, and tells different crashes apart.

The reason usually stands before a long dump, and after errors that the process survived. So the rules apply in this order:

1. The first failed assertion, panic, or other line with which a runtime ends a program.
2. The first report of a segmentation fault or the like, or of a killed child.
3. The first line that calls itself fatal. Of PostgreSQL, which also ends single sessions so, the last.
4. The last exception with a stack trace. A server logs many that it has handled, and the unhandled one comes last.
5. The first report of an abort.

A line that only announces the end, such as a banner or "Aborting", is completed by the lines around it.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from splitbrain.checkers.crash_signs import Death, match_sign
from splitbrain.checkers.log_records import ECHO, ERROR, FATAL, INFO, MAX_LINE_CHARS, LogRecord, parse_record
from splitbrain.harness.core.colours import strip_colours
from splitbrain.harness.core.util.formatting import shorten

MAX_TRACE_LINES = 200  # that are searched for the place in the source
NEARBY_LINES = 6  # that may complete a line
MAX_BANNER_MESSAGES = 3
MAX_MESSAGE_LINES = 20  # of one exception
MAX_SIGNATURE_CHARS = 140


def _compile_any(*patterns: str) -> re.Pattern[str]:
    return re.compile("|".join(patterns))


_ABORT = _compile_any(
    r"\b[Aa]ssertion (?:[`'\"].*)?fail(?:ed|ure)\b",  # C libraries
    r"==> \S+:\d+ '.*' is not true|Guru Meditation: ",  # Redis
    r"(?<![a-z] )\bCheck failed: ",  # glog, but not "Health Check failed"
    r"\bTRAP: |\bPANIC: ",  # PostgreSQL
    r'"s":"F"|\bInvariant failure|\bFatal [Aa]ssertion',  # MongoDB, whose assertion may only number the fatal line before it
    r"ERROR: \w+Sanitizer: |\*\*\* .* detected \*\*\*",
    r"^(?:free|malloc|realloc|munmap_chunk)\(\): |^double free or corruption|^corrupted (?:size|double-linked)",  # glibc's heap
    r"^terminate called |^libc\+\+abi: terminating",  # C++
    r"^panic: |^fatal error: ",  # Go
    r"\bpanicked at |^fatal runtime error: |^memory allocation of \d+ bytes failed",  # Rust
    r'^Exception in thread "main" |^# +(?:SIG[A-Z]+|Internal Error) \(|^Terminating due to java\.',  # Java
    r"^# There is insufficient memory for the Java Runtime",
    r"^Fatal Python error: ",
    r"^Unhandled [Ee]xception[.:] |^Process terminated\. |^Stack overflow\.",  # .NET
    r"^Kernel pid terminated |^(?:init terminating in do_boot|Runtime terminating during boot) |^\w+_alloc: Cannot ",  # Erlang
)
_FATAL = _compile_any(
    r"(?<![\w-])(?:FATAL|FTL|PANIC|CRITICAL)\b|^F\d{4,8} \d\d:| F> ",  # the level of a log line
    r'(?i:level"?[=:] ?"?(?:fatal|panic)\b|\[fatal\])',
    r"(?i:(?<![\w-])(?:fatal|unrecoverable) (?:error|exception)\b|(?<![\w-])fatal: )",
    r"Segmentation fault|Bus error|Illegal instruction|crashed by signal|\bSIG(?:SEGV|BUS|ILL|FPE|ABRT)\b",
    r"<Fatal> |\d C \| |\[emerg\] |^crit: ",  # the level in ClickHouse, etcd 3.4, nginx and .NET
    r"\[ERROR\] (?:\[\S+\] )*Aborting$",  # MySQL
    r"# (?:Bad file format reading|Unexpected end of file reading|Internal error in RDB|Wrong RDB checksum|Wrong signature)",  # Redis
    r"# .*(?:Exiting(?:\.\.\.| now\.|\.)|[Aa]borting\.?)$",
    r'"level":60,|^APPLICATION FAILED TO START$',  # pino, Spring Boot
    r"\bEncountered fatal fault: |\b(?:Shutdown|Halting) broker because ",  # Kafka
    r"Error starting agent: |\bBOOT FAILED$|^ERROR Unable to ",  # Consul, RabbitMQ, MinIO
    r"[Ee]xception in initAndListen|: error while loading shared libraries: ",  # MongoDB, the dynamic linker
)
# PostgreSQL calls it fatal when it ends one session.
_SURVIVED = _compile_any(
    r"FATAL: +(?:the database system is|terminating |connection to client|could not (?:connect|receive|send|start WAL streaming)|sorry, )",
    r'FATAL: +(?:(?:role|database) "[^"]*" does not exist|\w+ authentication failed|no pg_hba\.conf entry|remaining connection slots)',
    r"FATAL: +(?:canceling authentication|unsupported frontend protocol|could not send end-of-streaming|too many connections)",
)
_DUMPED = re.compile(r"""\t| +(?:at |["']?\w+["']?: )""")  # a frame, a field of an object, or the rest of a statement
_AFTER_ERRORS = re.compile(r"Aborting$|Fatal [Aa]ssertion|Please read the documentation")  # the errors before it have the reason
_BANNER = re.compile(r"[\W_]*(?:[A-Z]+[\W_]+)*(?:PANIC|FATAL|ERROR|FAILED(?: TO START)?|(?i:fatal error|panic))(?: \(\w+ [\d.]+\))?[\W_]*")
_LETTER = re.compile(r"[^\W\d_]")
_EXCEPTION = re.compile(r"\s*(?:Uncaught )?[\w.$]*(?:Exception|[Ee]rror)\b[\w$]*(?: \[\w+\]| \(\w+\))?(?::|$)")
_RUBY_EXCEPTION = re.compile(r"\S+\.rb:\d+:in .*: .* \([A-Z][\w:]*\)$")
_ELIXIR_EXCEPTION = re.compile(r"\*\* \([A-Z][\w.]*\) \S")
_PYTHON_FRAME = re.compile(r'^ +File "(?:[^"]*/)?([^"/]+)", line (\d+)')
_FRAME = re.compile(r"\s+at (?:\S+\(|.*:\d+:\d+|.* \((?:<anonymous>|native)\))")  # of Java, .NET or Node.js
_CAUSE = re.compile(r"Caused by: | +---> | +\[cause\]: ")  # likewise
_TRACE_SEPARATOR = "--- End of "  # .NET
# Two lines, of which the second has the message.
_CONTINUED = _compile_any(
    r"panicked at \S+:\n",
    r"^terminate called after throwing.*\n +what\(\):",
    r"^# +Internal Error .*\n# +\S",
    r"Received signal \d+\n.*Signal description: ",
)
# A crash line, and the frames of its stack trace.
_FRAMES = (
    (re.compile(r"^panic: |^fatal error: "), re.compile(r"^\t(?:\S*/)?([^/\s]+\.go:\d+)")),
    (re.compile(r"Sanitizer: "), re.compile(r"^ +#\d+ \S+ in .*[ /]([^/\s:]+:\d+)")),
    (re.compile(r"crashed by signal|got signal"), re.compile(r"\((\w+)\+0x[0-9a-f]+\) ?\[0x")),
    (re.compile(r"^# +SIG"), re.compile(r"^# [CVJj] +(\S.*)")),
    (re.compile(r"Exception|[Ee]rror"), re.compile(r"^\s+at .*[(/\\]([\w.-]+\.\w+:(?:line )?\d+)")),
)
_LIBRARY_FRAME = _compile_any(
    r"[\t/](?:runtime|log|libsanitizer|compiler-rt)/|go\.uber\.org/zap|/logrus|/capnslog/|\bat (?:java|jdk|sun)\.",
    r"print_stacktrace|_fatal_signal|/libc\.so|/libpthread\.so",
)
# What precedes the message, and differs from one process to the next: a thread or a process id.
_ORIGIN = re.compile(r"""^(?:thread '[^']*' (?:\(\d+\) )?|Exception in thread "[^"]*" |==\d+==|\(from thread \d+\) )""")
_FOLDERS = re.compile(r"(?<![\w.@/-])[\w.@/-]*/(?=\w)")
_SOURCE_FILE = r"\w+\.(?:c|cc|cpp|cxx|h|hpp|go|rs|java|scala|kt|py|erl|ex|[cm]?js|ts|cs|rb|php)"
_SOURCE_LINE = r"(?:[: ]|\W{1,4}[Ll]ine\W{1,3})\d+"  # as in `log.c:5`, `log.c 5` and `"log.c", Line: 5`
_WORD = re.compile(rf"(?P<place>{_SOURCE_FILE}{_SOURCE_LINE}|\{{line,\d+\}})|\w+")


class CrashLine(NamedTuple):
    """The reason for a crash. `position` counts the given lines from 0. `source` is the place that a stack trace names, or ""."""

    position: int
    text: str
    source: str

    @property
    def quote(self) -> str:
        """The text with the place in the source."""
        return f"{self.text} (in {self.source})" if self.source else self.text

    @property
    def signature(self) -> str:
        """The quote without what differs between two crashes from one bug: numbers, ids, addresses and folders."""
        general = _WORD.sub(_generalize_word, _FOLDERS.sub("", self.quote))
        if len(general) <= MAX_SIGNATURE_CHARS:
            return general
        return f"{shorten(general, MAX_SIGNATURE_CHARS)} {zlib.crc32(general.encode()):08x}"


def _generalize_word(word: re.Match[str]) -> str:
    is_variable = not word["place"] and any(map(str.isdigit, word[0]))
    return "N" if is_variable else word[0]


def find_crash_line(output: Sequence[str], first_recent: int = 0) -> CrashLine | None:
    """Return the reason for the crash that ended this output, or None if no line looks like one.

    The process lived on for a while after the lines before `first_recent`. Of those, only aborts and signals count, and only as a last
    resort: writing a core file takes time.
    """
    lines = [strip_colours(line) for line in output]
    recent, earlier = range(first_recent, len(lines)), range(first_recent)
    return (
        _find_abort(lines, recent)
        or _find_sign(lines, recent, (Death.TRAPPED, Death.KILLED))
        or _find_fatal(lines, recent)
        or _find_last_exception(lines, recent)
        or _find_abort(lines, earlier)
        or _find_sign(lines, recent, (Death.ABORTED,))
        or _find_sign(lines, earlier, (Death.TRAPPED, Death.ABORTED))
    )


def quote_crash_line(output: Sequence[str], position: int) -> CrashLine:
    """Return a line that is known to be the reason for a crash, with what the lines around it add."""
    return _read_crash([strip_colours(line) for line in output], position)


def _find_abort(lines: Sequence[str], positions: range) -> CrashLine | None:
    return next((_read_crash(lines, position) for position, _ in _find_matches(_ABORT, lines, positions)), None)


def _find_sign(lines: Sequence[str], positions: range, deaths: Collection[Death]) -> CrashLine | None:
    for position in positions:
        form = match_sign(lines, position)
        if form is not None and form.death in deaths:
            return _read_crash(lines, position)
    return None


def _find_fatal(lines: Sequence[str], positions: range) -> CrashLine | None:
    matches = list(_find_matches(_FATAL, lines, positions))
    if not matches:
        return None
    position, first = matches[0]
    if first.is_postgres:
        position = max(later for later, record in matches if record.is_postgres)
    return _read_crash(lines, position)


def _find_matches(pattern: re.Pattern[str], lines: Sequence[str], positions: range) -> Iterator[tuple[int, LogRecord]]:
    """Yield the lines that match, and in which the process speaks of its own end."""
    for position in positions:
        line = lines[position][:MAX_LINE_CHARS]
        if not pattern.search(line) or _DUMPED.match(line):
            continue
        is_quoted_source = position > 0 and line.startswith(" ") and _PYTHON_FRAME.match(lines[position - 1])
        record = parse_record(lines[position])
        if not is_quoted_source and _may_be_reason(record):
            yield position, record


def _may_be_reason(record: LogRecord) -> bool:
    if record.level in (INFO, ECHO) or _SURVIVED.search(record.message):
        return False
    if record.is_postgres:
        return record.level == FATAL
    return bool(_LETTER.search(record.message)) and "<no assertion failed>" not in record.message  # Redis 4 says so after a signal


def _find_last_exception(lines: Sequence[str], positions: range) -> CrashLine | None:
    """Return the last exception. Python's frames precede it, and those of other runtimes follow it."""
    last: tuple[int, str] | None = None
    python_frame = ""
    for position in positions:
        line = lines[position][:MAX_LINE_CHARS]
        if frame := _PYTHON_FRAME.match(line):
            python_frame = f"{frame[1]}:{frame[2]}"
        elif _FRAME.match(line):
            header = _find_header(lines, position, positions.start)
            last = last if header is None else (header, "")
        elif not line[:1].strip() or line.startswith(_TRACE_SEPARATOR):
            continue
        elif python_frame:
            last, python_frame = (position, python_frame), ""
        elif _has_frames(lines, position) or _RUBY_EXCEPTION.match(line) or _ELIXIR_EXCEPTION.match(line):
            last = (position, "")
    return None if last is None else _read_crash(lines, *last)


def _find_header(lines: Sequence[str], frame: int, first: int) -> int | None:
    """Return where the exception above its first frame begins, since its message may have several lines."""
    for earlier in reversed(range(max(first, frame - MAX_MESSAGE_LINES), frame)):
        line = lines[earlier][:MAX_LINE_CHARS]
        if _FRAME.match(line) or _PYTHON_FRAME.match(line) or _CAUSE.match(line):
            break
        if _EXCEPTION.match(line) and not line[0].isspace():
            return earlier
        if parse_record(line).message != line or line.startswith("Exception in thread"):  # it begins an entry of the log
            break
    return None


def _has_frames(lines: Sequence[str], position: int) -> bool:
    following = lines[position + 1][:MAX_LINE_CHARS] if position + 1 < len(lines) else ""
    return bool(_FRAME.match(following) or _CAUSE.match(following))


def _read_crash(lines: Sequence[str], position: int, source: str = "") -> CrashLine:
    position = _find_first_error(lines, position)
    position = _find_attached_exception(lines, position)
    position = _find_root_cause(lines, position)
    line, *trace = (each[:MAX_LINE_CHARS] for each in lines[position : position + 1 + MAX_TRACE_LINES])
    text = _read_message(lines[position])
    if trace and _CONTINUED.search(f"{line}\n{trace[0]}"):
        text += f" {_read_message(trace[0])}"
    elif _BANNER.fullmatch(text) and (below := _read_below_banner(trace)):
        text = f"{text.strip('*=!#-: ')}: {below}"
    return CrashLine(position, " ".join(text.split())[:MAX_LINE_CHARS], source or _find_source(line, trace))


def _read_message(line: str) -> str:
    if cause := _CAUSE.match(line):
        return line[cause.end() : MAX_LINE_CHARS]
    if _ABORT.match(line[:MAX_LINE_CHARS]):  # if the reason begins the line, a time in it is no prefix
        return _ORIGIN.sub("", line[:MAX_LINE_CHARS])
    return _ORIGIN.sub("", parse_record(line).message)


def _read_below_banner(following: Sequence[str]) -> str:
    """Return the first paragraph below a banner. A line with a prefix of its own is a whole message."""
    messages: list[str] = []
    for line in following[:NEARBY_LINES]:
        message = parse_record(line).message
        has_words = bool(_LETTER.search(message))
        if messages and (not has_words or message != line) and not messages[-1].endswith(":"):
            break
        if has_words:
            messages.append(message.strip())
    return " ".join(messages[:MAX_BANNER_MESSAGES])


def _find_first_error(lines: Sequence[str], position: int) -> int:
    """For a line like MySQL's "Aborting", return the first of the errors that lead up to it. The later ones are its consequences."""
    if not _AFTER_ERRORS.match(parse_record(lines[position]).message):
        return position
    for earlier in reversed(range(max(0, position - MAX_TRACE_LINES), position)):
        if position - earlier > NEARBY_LINES:
            break
        if parse_record(lines[earlier]).level == ERROR:
            position = earlier
    return position


def _find_attached_exception(lines: Sequence[str], position: int) -> int:
    """For a line like "Fatal error during startup", return the exception that was logged with it."""
    if _has_frames(lines, position):
        return position
    for later in range(position + 1, min(position + NEARBY_LINES, len(lines))):
        if _EXCEPTION.match(lines[later][:MAX_LINE_CHARS]) and _has_frames(lines, later):
            return later
        if not lines[later].startswith(" "):
            break
    return position


def _find_root_cause(lines: Sequence[str], position: int) -> int:
    """Return the position of an exception's innermost cause. Many different ones are wrapped in the same "unable to start"."""
    for later in range(position + 1, len(lines)):
        if _CAUSE.match(lines[later]):
            position = later
        elif not lines[later].startswith(("\t", " ")):
            break
    return position


def _find_source(line: str, trace: Sequence[str]) -> str:
    """Return the program's own innermost frame. Without it, all null pointers would be one bug."""
    frame = next((frame for crash, frame in _FRAMES if crash.search(line)), None)
    if frame is None:
        return ""
    matches = (frame.search(each) for each in trace if not _LIBRARY_FRAME.search(each))
    return next((match[1] for match in matches if match), "")
