"""Guesses from names what tables, columns, values and messages are for.

A guess never removes a request, a point or a value. It may only lower a difference that nothing reads, through `Weights.believes_name`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import lru_cache

SIDE_WORD = re.compile(
    r"session|cached?|lock|mutex|stat|statistic|analytic|metric|audit|log|logentry|history|historical|journal|activity|attempt|visit"
    r"|impression|tracking|throttle|ratelimit|heartbeat|telemetry|trace|migration|revinfo"
    # Django and MediaWiki join words; but `blogentry` is data.
    r"|(page|model|change|audit|admin|activity|action|access)log(entry)?|(editing|user|login)session|(object|query|parser)cache"
)
# `versions` is an audit table, but `package_version` and `action_run` are data.
SIDE_TABLE = re.compile(r"(reversion_)?(version|revision)|action|feed|logging|thumbnail_kvstore")
# Without their underscores, the columns of Hibernate Envers, SQLAlchemy-Continuum, django-simple-history and django-pghistory.
HISTORY_COLUMNS = (
    {"rev", "revtype"},
    {"transactionid", "endtransactionid", "operationtype"},
    {"historyid", "historydate", "historytype"},
    {"historyid", "mmhistoryid"},  # `m2m_history_id`
    {"pghid", "pghlabel"},
)
CHANGE_LOG_COLUMNS = tuple({"oldvalue", "newvalue", field} for field in ("field", "fieldname", "attribute", "columnname"))
NO_LOG_COLUMN = re.compile(r"(^|_)(amount|balance|quantity|qty|status|state)(_|$)")  # of a ledger, or of a change that awaits approval
REVISION_COLUMNS = {"id", "issued_at", "remote_addr", "user_id"}  # all that SQLAlchemy-Continuum's `transaction` has
OWN_TABLE = re.compile(r"journal_(entry|line|item|posting)$|^(session|activity|visit)_(booking|reservation|registration|ticket|order)$")
QUEUE_TABLE = re.compile(r"retry|schedule|scheduled|delayed")  # Sidekiq's sorted sets
WORKER_WORD = re.compile(r"binding|process|worker|peer")  # a queue's list of its workers holds no work
TODO_COLUMN = re.compile(r"title|assignee_id|due_(date|at|on)")  # then `tasks` or `jobs` are for people
QUEUE_WORD = re.compile(r"outbox|queue|job|task|unacked|celery|kombu|sidekiq|resque|rq|dramatiq|bull|oban|procrastinate")
SIDE_COLUMN = re.compile(
    r"(^|_)(attempts?|retry|retries|tries|failures|deliveries|views|viewed|visits|hits|seen|heartbeat|duration|elapsed|latency|pid|hostname"
    r"|worker|ip|user_agent|locked|error|traceback|last_(login|used|active|activity|access|accessed|sign_in)|errors|history|log|norm"
    r"|last_(status|result|response|outcome|run|sync|synced|delivery|delivered|check|checked|poll|polled|success|failure|triggered)"
    r"|(sign_in|login|request|call|access|run|execution|try|sync|delivery|receive|fail|failed|failure)s?_count"
    r"|(updated|modified|touched)(_at|_on|_unix)?$)(_|$)"
)
AMOUNT_COLUMN = re.compile(r"(^|_)(balance|amount|quantity|qty|credits|tokens|left|remaining)$")  # even as `locked_amount`, `token_balance`
# These two decide no verdict, but what is stored readably.
SUM_COLUMN = re.compile(r"(^|_)(quantity|qty|count|length|value|total|amount)$")
COUNTED_COLUMN = re.compile(r"(^|_)(number|num|no|nr|index|seq|sequence|serial|iid|code|slug|reference)$")
VERSION_COLUMN = re.compile(r"(^|_)(version|revision|rev)$|^v$")
SEQUENCE_COLUMN = re.compile(r"^(seq|sequence(_value)?|next_val|last_value)$")  # it may have gaps
# A POST or a gRPC call that only asks, or reports on the application itself.
SIDE_CALL = re.compile(
    r"m?search|query|graphql|m?get|list|lookup|find|check|verify|validate|introspect|token|health|ping|preview|quote|estimate|poll"
    r"|metric|trace|span|log|envelope|telemetry|track|purge|invalidate"
)
STATE_COLUMN = re.compile(
    r"(^|_)(version|revision|rev|status|state|stage|phase|step|type|kind|(?<!stock_)(?<!inventory_)level|mode|is|has)(_|$)"
    r"|^(disabled|enabled|deleted|archived)$"
)
# Not `used` or `valid`: two requests that both spend one voucher are a bug.
FLAG_COLUMN = re.compile(r"^((in)?active|published|approved|verified|visible|hidden|closed|blocked|banned|suspended|pinned|starred|read)$")
FAILURE = re.compile(r"(?i)fail|error|cancel|declin|reject|refund|abort|crash|dead|rolled|discard")
RETRY = re.compile(r"(?i)retry")
UNDONE_COLUMN = re.compile(r"(^|_)(failed|error|cancell?ed|deleted|discarded|voided|success|successful|succeeded)(_|$)")
WORD_ENDING = re.compile(r"(e|l?ed|l?ing|ure|(lat)?ion|back|letter)?s?")
MAX_CACHED_NAMES = 1 << 16


@lru_cache(MAX_CACHED_NAMES)
def split_words(name: str) -> tuple[str, ...]:
    """Return the lower-case words of a name in any usual spelling: `AuditLogs`, `audit_logs`, `audit:logs`."""
    return tuple(word.lower() for word in re.findall(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+", name))


def says(stems: re.Pattern[str], text: str) -> bool:
    """Return True if a text has a word with one of these stems: `payment_failed` does, but `enrolled` and `refundable` do not."""
    return any((stem := stems.match(word)) and WORD_ENDING.fullmatch(word, stem.end()) for word in split_words(text))


def make_singular(word: str) -> str:
    """Return a word without a regular plural ending."""
    return re.sub(r"ies$", "y", word) if word.endswith("ies") else re.sub(r"(?<=ss|.x|ch|sh)es$|(?<!s)s$", "", word)


@lru_cache(MAX_CACHED_NAMES)
def is_side_table(table: str) -> bool:
    """Return True for sessions, caches, statistics, audit rows and the like."""
    words = [make_singular(word) for word in split_words(table)]
    name = "_".join(words)
    return (any(map(SIDE_WORD.fullmatch, words)) and not OWN_TABLE.search(name)) or bool(SIDE_TABLE.fullmatch(name))


@lru_cache(MAX_CACHED_NAMES)
def is_history_row(table: str, columns: tuple[str, ...]) -> bool:
    """Return True if a row's columns show that it only records a change of another row."""
    names = {"".join(split_words(each)) for each in columns}
    is_revision = table.rpartition(".")[2] == "transaction" and {"issued_at"} <= set(columns) <= REVISION_COLUMNS
    is_version = table.endswith("_version") and {"transactionid", "operationtype"} <= names  # Continuum's end of a version is optional
    is_log = any(each <= names for each in CHANGE_LOG_COLUMNS) and not any(has_name(NO_LOG_COLUMN, each) for each in columns)
    return is_revision or is_version or is_log or any(each <= names for each in HISTORY_COLUMNS)


def is_state_change(column: str, steps: Iterable[object]) -> bool:
    """Return True if a number that moved by these steps is a state or a flag, and no amount."""
    return has_name(STATE_COLUMN, column) or (has_name(FLAG_COLUMN, column) and all(each in (1, -1) for each in steps))


def is_side_column(column: str, is_update: bool) -> bool:
    """Return True for counters of attempts, views and writes, and the like."""
    counts_writes = is_update and (has_name(VERSION_COLUMN, column) or has_name(SEQUENCE_COLUMN, column))
    return counts_writes or (has_name(SIDE_COLUMN, column) and not has_name(AMOUNT_COLUMN, column))


def is_queue_table(table: str) -> bool:
    """Return True if the table may hold work that is still to be done."""
    words = [make_singular(word) for word in split_words(table)]
    return (any(map(QUEUE_WORD.fullmatch, words)) and not any(map(WORKER_WORD.fullmatch, words))) or bool(
        QUEUE_TABLE.fullmatch("_".join(words))
    )


def is_side_call(name: str) -> bool:
    """Return True if a message such as `POST /products/_search` probably changes no data."""
    last = split_words(name.rstrip("/* ").rpartition("/")[2]) if "/" in name else ()
    return bool(last and SIDE_CALL.fullmatch(make_singular(last[0])))


@lru_cache(MAX_CACHED_NAMES)
def has_name(pattern: re.Pattern[str], column: str) -> bool:
    """Return True if a column's name, in snake case, matches."""
    return bool(pattern.search("_".join(split_words(column))))
