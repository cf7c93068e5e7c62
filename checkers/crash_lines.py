"""Finds the reason for a crash in a process's last lines of output, and tells different crashes apart.

The reason usually stands before a long dump, and after errors that the process survived. So the rules apply in this order:

1. The first failed assertion, panic, or other line with which a runtime ends a program.
2. The first line that calls itself fatal, or reports a deadly signal.
3. The last exception with a stack trace. A server logs many that it has handled, and the unhandled one comes last.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Sequence
from typing import NamedTuple

from splitbrain.harness.check.log_evidence import strip_log_prefix
from splitbrain.harness.core.util.formatting import shorten

MAX_TRACE_LINES = 200  # that are searched for the place in the source
MAX_LINE_CHARS = 1000  # that are searched and quoted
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
    r"^Kernel pid terminated |^(?:init terminating in do_boot|Runtime terminating during boot) |^\w+_alloc: Cannot ",  # Erlang
)
_FATAL = _compile_any(
    r"(?<![\w-])(?:FATAL|FTL|PANIC|CRITICAL)\b|^F\d{4,8} \d\d:| F> ",  # the level of a log line
    r'(?i:level"?[=:] ?"?(?:fatal|panic)\b|\[fatal\])',
    r"(?i:(?<![\w-])(?:fatal|unrecoverable) (?:error|exception)\b|(?<![\w-])fatal: )",
    r"Segmentation fault|Bus error|Illegal instruction|crashed by signal|\bSIG(?:SEGV|BUS|ILL|FPE|ABRT)\b",
)
# PostgreSQL calls it fatal when it ends one session.
_SURVIVED = _compile_any(
    r"FATAL: +(?:the database system is|terminating |connection to client|could not (?:connect|receive|send|start WAL streaming)|sorry, )",
    r'FATAL: +(?:(?:role|database) "[^"]*" does not exist|\w+ authentication failed|no pg_hba\.conf entry|remaining connection slots)',
)
_PYTHON_FRAME = re.compile(r'^ +File "(?:[^"]*/)?([^"/]+)", line (\d+)')
_JAVA_FRAME = re.compile(r"^\s+at \S+\(")
_JAVA_CAUSE = "Caused by: "
# Two lines, of which the second has the message.
_CONTINUED = _compile_any(r"panicked at \S+:\n", r"^terminate called after throwing.*\n +what\(\):", r"^# +Internal Error .*\n# +\S")
# A crash line, and the frames of its stack trace.
_FRAMES = (
    (re.compile(r"^panic: |^fatal error: "), re.compile(r"^\t(?:\S*/)?([^/\s]+\.go:\d+)")),
    (re.compile(r"Sanitizer: "), re.compile(r"^ +#\d+ \S+ in .*[ /]([^/\s:]+:\d+)")),
    (re.compile(r"crashed by signal"), re.compile(r"\((\w+)\+0x[0-9a-f]+\) ?\[0x")),
    (re.compile(r"^# +SIG"), re.compile(r"^# [CVJj] +(\S.*)")),
    (re.compile(r"Exception|Error"), re.compile(r"^\s+at \S+\((\w+\.\w+:\d+)\)")),
)
_LIBRARY_FRAME = re.compile(r"[\t/](?:runtime|log|libsanitizer|compiler-rt)/|go\.uber\.org/zap|/logrus|\bat (?:java|jdk|sun)\.")
# What precedes the message, and differs from one process to the next: a thread, a process id, glog's time.
_ORIGIN = re.compile(r"""^(?:thread '[^']*' (?:\(\d+\) )?|Exception in thread "[^"]*" |==\d+==|F\d{4,8} \S+ +\w+ |Caused by: )""")
_COLOUR = re.compile(r"\x1b\[[0-9;]*m")
_FOLDERS = re.compile(r"(?<![\w.@/-])[\w.@/-]*/(?=\w)")
_SOURCE_FILE = r"\w+\.(?:c|cc|cpp|cxx|h|hpp|go|rs|java|scala|kt|py|erl|ex)"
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

    The process lived on for a while after the lines before `first_recent`. Of those, only rule 1 counts, and only as a last resort:
    writing a core file takes time.
    """
    lines = [_COLOUR.sub("", line) for line in output]
    recent = range(first_recent, len(lines))
    return (
        _find_first(_ABORT, lines, recent)
        or _find_first(_FATAL, lines, recent)
        or _find_last_exception(lines, recent)
        or _find_first(_ABORT, lines, range(first_recent))
    )


def _find_first(pattern: re.Pattern[str], lines: Sequence[str], positions: range) -> CrashLine | None:
    for position in positions:
        line = lines[position][:MAX_LINE_CHARS]
        if not pattern.search(line) or _SURVIVED.search(line):
            continue
        is_quoted_source = position > 0 and line.startswith(" ") and _PYTHON_FRAME.match(lines[position - 1])
        if not is_quoted_source:
            return _read_crash(lines, position)
    return None


def _find_last_exception(lines: Sequence[str], positions: range) -> CrashLine | None:
    """Return the last exception of Python, whose frames precede it, or of Java, whose frames follow it."""
    last: tuple[int, str] | None = None
    python_frame = ""
    for position in positions:
        line = lines[position][:MAX_LINE_CHARS]
        if frame := _PYTHON_FRAME.match(line):
            python_frame = f"{frame[1]}:{frame[2]}"
        elif not line[:1].strip():
            continue
        elif python_frame:
            last, python_frame = (position, python_frame), ""
        elif position + 1 < len(lines) and _JAVA_FRAME.match(lines[position + 1]):
            last = (position, "")
    return None if last is None else _read_crash(lines, *last)


def _read_crash(lines: Sequence[str], position: int, source: str = "") -> CrashLine:
    position = _find_root_cause(lines, position)
    line, *trace = (each[:MAX_LINE_CHARS] for each in lines[position : position + 1 + MAX_TRACE_LINES])
    # If the reason begins the line, a time in it is no prefix. JSON can only be read before it is cut.
    message = line if _ABORT.match(line) else strip_log_prefix(lines[position])
    text = _ORIGIN.sub("", message[:MAX_LINE_CHARS])
    if trace and _CONTINUED.search(f"{line}\n{trace[0]}"):
        text += f" {trace[0]}"
    return CrashLine(position, " ".join(text.split()), source or _find_source(line, trace))


def _find_root_cause(lines: Sequence[str], position: int) -> int:
    """Return the position of a Java exception's innermost cause. Many different ones are wrapped in the same "unable to start"."""
    for later in range(position + 1, len(lines)):
        if lines[later].startswith(_JAVA_CAUSE):
            position = later
        elif not lines[later].startswith("\t"):
            break
    return position


def _find_source(line: str, trace: Sequence[str]) -> str:
    """Return the program's own innermost frame. Without it, all null pointers would be one bug."""
    frame = next((frame for crash, frame in _FRAMES if crash.search(line)), None)
    if frame is None:
        return ""
    matches = (frame.search(each) for each in trace if not _LIBRARY_FRAME.search(each))
    return next((match[1] for match in matches if match), "")
