"""Splits a server's log line into its level and its message.

What a server says about itself begins its message. What it echoes, such as a statement or a URL, stands further right or has another level.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.core.colours import strip_colours

MAX_LINE_CHARS = 1000  # that are searched and quoted
FATAL, ERROR, INFO = "fatal", "error", "info"
ECHO = "echo"  # the line repeats a client's text

_LEVEL_NAMES = {
    FATAL: ("fatal", "ftl", "panic", "critical", "crit", "emerg", "f", "c"),
    ERROR: ("error", "err", "e"),
    INFO: ("info", "inf", "i", "information", "log", "note", "notice", "system", "debug", "dbg", "d", "trace", "trc"),
    ECHO: ("statement", "detail", "context", "query", "hint", "location"),
}
_LEVELS = {name: level for level, names in _LEVEL_NAMES.items() for name in names}
_NUMBERED_LEVELS = {10: INFO, 20: INFO, 30: INFO, 50: ERROR, 60: FATAL}  # of pino and Bunyan
_LEVEL_FIELDS = ("level", "log.level", "@level", "severity", "s")
_MESSAGE_FIELDS = ("msg", "message", "@message")
_DETAIL_FIELDS = ("error", "err", "error.type", "error.message", "attr")

_TIME = r"(?:\d{4}[-/.]\d\d[-/.]\d\d|\d{6})[T ,] ?\d?\d:\d\d:\d\d[\d.,:+Z-]*"
_LEVEL = r"(?P<level>(?i:fatal|ftl|panic|crit(?:ical)?|emerg|alert|err(?:or)?|warn(?:ing)?|wrn|info?|note|notice|system|debug|dbg|trace))"
_POSTGRES_LEVEL = r"(?P<level>LOG|ERROR|FATAL|PANIC|WARNING|NOTICE|INFO|DEBUG|STATEMENT|DETAIL|CONTEXT|QUERY|HINT|LOCATION)"
_SYSLOG_PREFIX = r"\w{3} [ \d]\d [\d:]{8} \S+ postgres\[\d+\]: "
_POSTGRES_FORMATS = (
    # `log_line_prefix` is free. But one with prose, a quotation mark or a level belongs to another program, which quotes PostgreSQL.
    re.compile(
        rf"(?:{_SYSLOG_PREFIX})?(?!\t|[A-Za-z][a-z]+(?:: | (?!{_TIME})))"
        r"""(?:(?!["']|INFO|WARN|DEBUG|(?i:error|exception|failed)).){0,200}?"""
        rf"{_POSTGRES_LEVEL}:  (?:[0-9A-Z]{{5}}: )?(?P<message>.*)"
    ),
    re.compile(rf'{_TIME} [\w+-]+,.{{0,300}}?,{_POSTGRES_LEVEL},[0-9A-Z]{{5}},"(?P<message>(?:[^"]|"")*)'),  # csvlog
)
_PREFIXES = (
    re.compile(r"\d+:[MSCX] \d\d \w{3} (?:\d{4} )?[\d:.]+ [.*#-] ?"),  # Redis
    re.compile(rf"{_TIME} \[ \d+ \] \{{[^}}]*\}} <(?P<level>\w+)> (?:\w*: )?"),  # ClickHouse
    re.compile(rf"{_TIME} (?P<level>[CFEWNID]) (?:\| |\S+ +\[[^\]]*\] )"),  # etcd 3.4, MongoDB 4.2
    re.compile(r"(?P<level>[FEWI])\d{4,8} \d\d:\S+ +(?:\w+ )?"),  # glog
    re.compile(rf"\[\d\d-\w{{3}}-\d{{4}} [\d:.]+\] {_LEVEL}: "),  # PHP-FPM
    re.compile(r"\[\w{3} \w{3} [\d :.]+\] \[\w+:(?P<level>\w+)\] \[pid [^\]]*\] "),  # Apache
    re.compile(rf'(?:time|ts|t)="?{_TIME}"? level={_LEVEL} '),  # logfmt
    re.compile(rf"{_TIME} - [\w.]+ - {_LEVEL} - "),  # Python
    re.compile(r"(?:\[[^\]]*\] )?(?P<level>INFO|DEBUG)[: ] *"),  # Python and Java without a time
    re.compile(  # a time, threads and processes, a level, and MySQL's or Erlang's tags
        rf"(?:\[\d+\] )?\[?{_TIME}(?: [+-]\d{{4}}| UTC)?\]? ?(?:(?:\d+|-|\[[^\]]*\]) ){{0,3}}?"
        rf"\[?{_LEVEL}\b ?[\]:]* *(?:\[MY-\d+\] \[\w+\] |<[\d.]+> ?)?"
    ),
    re.compile(rf"(?:\S{{1,20}} )?\[?{_TIME}[\])]?\s+(?:UTC - )?|\d\d:\d\d:\d\d UTC - "),
)
_HTTP_REQUEST = re.compile(r'"[A-Z]{3,7} /.* HTTP/[\d.]+" \d{3}')


class LogRecord(NamedTuple):
    """A line without its prefix. `level` is one of this module's, or "". PostgreSQL's messages keep their level, as in `PANIC: ...`."""

    level: str
    message: str
    is_postgres: bool = False


def parse_record(line: str) -> LogRecord:
    """Split a line. One of an unknown format is all message, with its indentation."""
    line = strip_colours(line)
    if line.startswith("{") and (record := _parse_json(line)) is not None:
        return record
    line = line[:MAX_LINE_CHARS]
    for pattern in _POSTGRES_FORMATS:
        if match := pattern.match(line):
            return _make_postgres_record(match["level"], match["message"])
    if _HTTP_REQUEST.search(line):
        return LogRecord(ECHO, line)
    for pattern in _PREFIXES:
        if match := pattern.match(line):
            return LogRecord(_LEVELS.get(match.groupdict().get("level", "").lower(), ""), line[match.end() :])
    return LogRecord("", line)


def _make_postgres_record(level: str, message: str) -> LogRecord:
    text = message if level == "LOG" else f"{level}: {message}"
    return LogRecord(_LEVELS.get(level.lower(), ""), text[:MAX_LINE_CHARS], is_postgres=True)


def _parse_json(line: str) -> LogRecord | None:
    try:
        fields = msgspec.json.decode(line, type=dict[str, Any])
        details = [_format_detail(fields[name]) for name in _DETAIL_FIELDS if fields.get(name)]
    except (msgspec.DecodeError, RecursionError, UnicodeError):
        return None
    message = _get_text(fields, _MESSAGE_FIELDS)
    if not message:
        return None
    if severity := _get_text(fields, ("error_severity",)):
        return _make_postgres_record(severity, message)
    return LogRecord(_read_level(fields), ": ".join([message, *details])[:MAX_LINE_CHARS])


def _read_level(fields: Mapping[str, Any]) -> str:
    if isinstance(fields.get("level"), int):
        return _NUMBERED_LEVELS.get(fields["level"], "")
    return _LEVELS.get(_get_text(fields, _LEVEL_FIELDS).lower(), "")


def _get_text(fields: Mapping[str, Any], names: tuple[str, ...]) -> str:
    return next((fields[name] for name in names if isinstance(fields.get(name), str)), "")


def _format_detail(value: object) -> str:
    """Return the innermost message of nested fields, or else all of them."""
    if isinstance(value, dict):
        for name in _MESSAGE_FIELDS:
            if value.get(name):
                return _format_detail(value[name])
    return str(value)
