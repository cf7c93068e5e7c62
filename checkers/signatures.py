"""The operations of every built-in model: which argument and which result each may have.

harness/check/interface/signature.py defines the notation, and harness/check/interface/conform.py enforces it. An `Operation` with only an
argument is an update, and one with only a result is a query. tests/checkers/test_every_field.py shows that each field that is allowed here
is also used.
"""

from __future__ import annotations

from splitbrain.harness.check.interface.signature import (
    ANY,
    BOOLEAN,
    INTEGER,
    NULL,
    NUMBER,
    STRING,
    VALUE,
    Operation,
    Shape,
    Signature,
    list_of,
    map_of,
    named,
    record,
    row,
    word,
)

_KEY, _ELEMENT = named("key", ANY), named("element")
_PUT, _TAKE = Operation(VALUE, late=True), Operation(result=VALUE)
_OLD_NEW = row(named("old", ANY), named("new"))
_ELEMENTS = list_of(_ELEMENT) | NULL
_STORED_INTEGER = Shape(INTEGER.text, INTEGER.fits, VALUE.convert)
_COUNT = Operation(result=INTEGER | NULL)

# Registers
REGISTER = Signature(
    {"read get": _TAKE, "write put append": _PUT, "cas": Operation(_OLD_NEW, late=True, compares=row(VALUE, ANY))}, whole_values=True
)
_VERSION = named("version", INTEGER | NULL)
_VERSIONED_REGISTER = Signature(
    {
        "read": Operation(row(_VERSION, named("value", ANY)), row(_VERSION, named("value"))),
        "write": Operation(row(_VERSION, named("value")), row(_VERSION, named("value"))),
        "cas": Operation(row(_VERSION, _OLD_NEW), row(_VERSION, _OLD_NEW)),
    },
    keys="named",
)
CAUSAL = Signature({"read read-init": _TAKE, "write": Operation(_STORED_INTEGER)})

# Transactions. Their f is not used, since the micro-ops say what they do.
_READ = row(word("r") | word("read"), _KEY, named("value"))
_WRITE = row(word("w") | word("write"), _KEY, named("value"))
_READ_REQUEST = row(word("r") | word("read"), _KEY, ANY)
_REGISTER_MOPS = '[["r", key, value] or ["w", key, value], …]'
_REGISTER_TXN = Operation(
    named(_REGISTER_MOPS, list_of(_WRITE | _READ_REQUEST, parsed=True)) | NULL,
    named(_REGISTER_MOPS, list_of(_WRITE | _READ, parsed=True)),
    late=True,
)
REGISTER_TXNS = Signature({}, _REGISTER_TXN, keys="")
_APPEND = row(word("append"), _KEY, _ELEMENT)
_LIST_TXN = Operation(
    list_of(_APPEND | row(word("r"), _KEY, NULL), parsed=True) | NULL,
    list_of(_APPEND | row(word("r"), _KEY, _ELEMENTS), parsed=True),
    late=True,
)
LIST_TXNS = Signature({}, _LIST_TXN, keys="")
_VALUES_BY_KEY = map_of("key", named("value"))
_MULTI_REGISTER = Signature(
    {
        "txn": _REGISTER_TXN,
        "write": Operation(_VALUES_BY_KEY | named('[["w", key, value], …]', list_of(_WRITE))),
        "read": Operation(
            map_of("key", ANY) | named('[["r", key, null] or key, …]', list_of(ANY)) | NULL,
            _VALUES_BY_KEY | named('[["r", key, value], …]', list_of(_READ)),
        ),
    }
)
PREDICATE_G2 = Signature({"insert": Operation(named("[key, [a, b]]", row(ANY, ANY) | record()))}, keys="")
BANK = Signature(
    {
        "transfer": Operation(named('{"from": account, "to": account, "amount": n}', ANY)),
        "read": Operation(result=map_of("account", INTEGER | NULL, parsed=True)),
    },
    keys="",
)

# Collections
SET = Signature({"add remove": _PUT, "read": Operation(result=_ELEMENTS)}, keys="results")
CAUSAL_REVERSE = Signature({"write insert add": _PUT, "read": Operation(result=_ELEMENTS)})
TOTAL_QUEUE = Signature(
    {"enqueue": _PUT, "dequeue": _TAKE, "drain": Operation(result=list_of(_ELEMENT)), "ack": Operation(ANY, compares=VALUE)}
)
_ANSWER = BOOLEAN | row(named("element", ANY), BOOLEAN)
_CHANGE, _CONTAINS = Operation(ANY, _ANSWER | NULL, repeats=True), Operation(ANY, _ANSWER, repeats=True)
_ADD = Operation(VALUE, _CHANGE.result, repeats=True)
_QUEUE = Signature({"enqueue enq offer": _PUT, "dequeue deq poll peek": _TAKE})
_STACK = Signature({"push": _PUT, "pop peek top": _TAKE})
_PRIORITY_QUEUE = Signature({"insert add enqueue enq": _PUT, "poll dequeue deq peek": _TAKE})
MONITORS = {
    "queue": _QUEUE,
    "stack": _STACK,
    "priority-queue": _PRIORITY_QUEUE,
    "set-object": Signature({"add insert": _ADD, "remove": _CHANGE, "contains": _CONTAINS}, keys="named"),
}

# Numbers
COUNTER = Signature({"add": Operation(INTEGER), "read": _COUNT})
MONOTONIC = Signature({"read inc": _COUNT})
UNIQUE_IDS = Signature({"generate": Operation(result=ANY)})
ECHO = Signature({"echo": Operation(VALUE, VALUE)}, keys="named")

# Locks. The argument, if there is one, names the lock.
_GRANTED = BOOLEAN | NULL
_TOKEN = named("a token", INTEGER | record())
_GRANTED_OR_TOKEN = _GRANTED | Shape("a token other than 0", lambda value: type(value) is int and value != 0)
_PERMITS = INTEGER | NULL
_ZERO_OR_ONE = Shape("0 or 1", lambda value: type(value) is int and value in (0, 1))
_ONE = Shape("1", lambda value: type(value) is int and value == 1)
_TRUE = Shape("true", lambda value: value is True)
_LOCK_NAME = named("null or the name of the one lock", ANY)
_RELEASE = Operation(_LOCK_NAME, asks=True)


def _spell_ends(*verbs: str) -> str:
    return " ".join(f"{verb}{dash}{end}" for verb in verbs for end in ("front", "back") for dash in "_-")


# The models of the general search, by their names in checkers/objects/models
OBJECTS = {
    "register": REGISTER,
    "cas-register": REGISTER,
    "versioned-register": _VERSIONED_REGISTER,
    "multi-register": _MULTI_REGISTER,
    "mutex": Signature({"acquire lock": Operation(_LOCK_NAME, _GRANTED_OR_TOKEN, repeats=True, asks=True), "release unlock": _RELEASE}),
    "fenced-mutex": Signature(
        {"acquire lock": Operation(_LOCK_NAME, _TOKEN | _GRANTED, repeats=True, asks=True), "release unlock": _RELEASE}
    ),
    "lease": Signature(
        {
            "acquire lock": Operation(result=_GRANTED_OR_TOKEN),
            "holds": Operation(result=_GRANTED),
            "use": Operation(result=INTEGER),
            "release unlock": Operation(),
        },
    ),
    "semaphore": Signature(
        {
            "acquire": Operation(_PERMITS, _GRANTED | _ZERO_OR_ONE, repeats=True),
            "release": Operation(_PERMITS),
            "decr DECR down": Operation(NULL, _GRANTED | _ZERO_OR_ONE),
            "incr INCR up": Operation(NULL, NULL | _ONE | _TRUE),
        },
        keys="named",
    ),
    "counter": Signature(
        {
            "add subtract sub": Operation(INTEGER),
            "increment inc incr decrement dec decr": Operation(INTEGER | NULL),
            "add-and-get get-and-add": Operation(INTEGER, INTEGER),
            "read": _COUNT,
        }
    ),
    "queue": _QUEUE,
    "stack": _STACK,
    "priority-queue": _PRIORITY_QUEUE,
    "unordered-queue": Signature({"enqueue enq add": _PUT, "dequeue deq remove": _TAKE}),
    "deque": Signature({_spell_ends("push"): _PUT, _spell_ends("pop", "peek"): _TAKE}),
    "set": Signature(
        {"add insert": _ADD, "remove delete": _CHANGE, "contains member": _CONTAINS, "read": Operation(result=list_of(_ELEMENT))}
    ),
}

# Services
REPLICAS = Signature({"dump": Operation(result=map_of("key", ANY) | list_of(ANY) | NULL)}, Operation(ANY, ANY), keys="")
_ORDER = {"offer": STRING, "order": STRING}
_ORDERS_BY_OFFER = map_of("offer", map_of("order", record(unit=INTEGER, text=VALUE)) | NULL)
ORDERS = Signature(
    {
        "offer": Operation(record(offer=STRING, units=INTEGER, lasts=NUMBER)),
        "order": Operation(record(**_ORDER), record(unit=INTEGER), repeats=True),
        "change": Operation(record(**_ORDER, text=_STORED_INTEGER)),
        "read": Operation(record(offers=list_of(STRING)), record(orders=_ORDERS_BY_OFFER), repeats=True),
    },
    keys="",
)
_EVENT = named("an event", record(value=VALUE, prev=VALUE))
_WATCH_MOP = row(word("put"), _KEY, named("value")) | row(word("delete"), _KEY)
WATCH = Signature(
    {
        "watch": Operation(
            record(**{"from": INTEGER | NULL}, prefix=STRING | NULL, kinds=list_of(word("put") | word("delete")) | NULL) | NULL,
            list_of(_EVENT | list_of(_EVENT), parsed=True),
        ),
        "put": Operation(record(key=ANY, value=VALUE)),
        "delete": Operation(record(key=ANY)),
        "txn": Operation(list_of(_WATCH_MOP)),
    },
    keys="",
)
_MESSAGE = row(named("offset", ANY), named("value"))
_SEND = row(word("send"), _KEY, named("value"))
_LOG_OP = Operation(
    list_of(_SEND | row(word("poll")), parsed=True),
    list_of(row(word("poll"), map_of("key", list_of(_MESSAGE, parsed=True))) | row(word("send"), _KEY, _MESSAGE), parsed=True) | NULL,
)
LOG = Signature(
    {
        "send poll txn": _LOG_OP,
        "assign subscribe": Operation(list_of(_KEY)),
        "crash debug-partitions debug-topic-partitions": Operation(ANY, ANY),
    },
    keys="",
)
