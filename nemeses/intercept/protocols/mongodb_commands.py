"""Names MongoDB's commands, and describes their replies. A command that is not listed here may write any collection."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

from .exchange import UNKNOWN_TABLES, Exchange
from .framing import Text
from .names import build_name, split_words
from .sql import mask_identifier

Document = Mapping[str, Any]
HOUSEKEEPING = re.compile(
    r"hello|ismaster|ping|sasl\w+|authenticate|logout|getnonce|buildinfo|\w+sessions|startsession|killcursors|aborttransaction|list\w+|"
    r"\w+stats|\w+status|hostinfo|whatsmyuri|getlog|getparameter|getcmdlineopts|getdefaultrwconcern|explain|replset\w+|_\w+"
)
READS = split_words("find aggregate count distinct getmore")
WRITES = split_words("insert update delete findandmodify")
# The fields that hold an application's values. The others are sessions, times and options.
VALUES = ("filter", "query", "pipeline", "documents", "updates", "deletes", "update", "ops")
MAX_DEPTH = 32


def describe_command(command: Document) -> Exchange | None:
    """Return the exchange of a command outside a transaction, or None for housekeeping."""
    verb = next(iter(command))
    kind = verb.lower()
    if HOUSEKEEPING.fullmatch(kind) or command.get("$db") == "local":  # members of a replica set read each other's log there
        return None
    targets = [command.get("collection") if kind == "getmore" else command[verb]]
    if kind == "bulkwrite":
        targets = [each["ns"].partition(".")[2] for each in command["nsInfo"]]
    names = sorted({mask_identifier(each) for each in targets if isinstance(each, str)})
    tables = tuple(name.lower() for name in names) or UNKNOWN_TABLES
    text = _collect_values([command.get(name) for name in VALUES if name != verb])
    exchange = Exchange(build_name(verb, ", ".join(names)), str(text), ("write",), effect=True, data=text.list_values())
    if kind in WRITES or kind == "bulkwrite":
        exchange.reads, exchange.writes = () if kind == "insert" else tables, tables
    elif kind in READS:
        # What a cursor of an aggregation joins is not known at getMore.
        joined, written = _list_collections(command.get("pipeline", ()))
        exchange.reads, exchange.writes = UNKNOWN_TABLES if kind == "getmore" else tuple(sorted({*tables, *joined})), written
        exchange.meanings, exchange.effect = ("write" if written else "read",), bool(written)
    return exchange


def describe_reply(exchange: Exchange, reply: Document) -> None:
    """Fill in the answer of a command."""
    cursor = reply.get("cursor", {})
    batch = cursor.get("firstBatch", cursor.get("nextBatch", reply.get("values")))
    errors, count = reply.get("writeErrors"), reply.get("n")
    if "nErrors" in reply:  # bulkWrite, whose cursor has the outcome of each write
        errors, batch = [each for each in batch if not each["ok"]], None
        count = sum(reply[name] for name in ("nInserted", "nUpserted", "nMatched", "nDeleted"))
    elif "value" in reply:  # findAndModify
        batch, count = [] if reply["value"] is None else [reply["value"]], reply.get("lastErrorObject", {}).get("n")
    elif batch is not None:
        count = len(batch)
    if not reply.get("ok") or (errors and not count):
        exchange.answer = build_name("error", str((errors[0] if errors else reply).get("code", "")))
        return
    exchange.answer = "OK" if count is None else "1 document" if count == 1 else f"{int(count)} documents"
    text = _collect_values([batch, reply.get("upserted")])
    exchange.answer_text, exchange.empty = str(text), not batch
    exchange.data += text.list_values()


def _list_collections(pipeline: Any) -> tuple[set[str], tuple[str, ...]]:
    """Return the collections that an aggregation joins, and those that it writes."""
    joined: set[str] = set()
    written: tuple[str, ...] = ()
    for stage in pipeline:
        for operator, value in stage.items():
            inner = value.values() if operator == "$facet" else [value.get("pipeline", ())] if isinstance(value, Mapping) else ()
            joined.update(*(_list_collections(each)[0] for each in inner))
            if operator in ("$lookup", "$graphLookup", "$unionWith"):
                joined.add(_name_collection(value))
            elif operator in ("$out", "$merge"):
                written = (_name_collection(value),)
    return joined, written


def _name_collection(value: Any) -> str:
    while isinstance(value, Mapping):
        value = value.get("from") or value.get("into") or value.get("coll")
    return mask_identifier(value).lower() if isinstance(value, str) else "*"


def _collect_values(value: Any) -> Text:
    text = Text()
    for each in _list_values(value, 0):
        text.add(each if isinstance(each, bytes) else str(each))
        if text.room <= 0:
            break
    return text


def _list_values(value: Any, depth: int) -> Iterator[Any]:
    if isinstance(value, Mapping | list):
        for each in () if depth > MAX_DEPTH else value.values() if isinstance(value, Mapping) else value:
            yield from _list_values(each, depth + 1)
    elif value is not None and not isinstance(value, bool):
        yield value
