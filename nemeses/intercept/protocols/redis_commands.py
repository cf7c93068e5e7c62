"""Names Redis commands, and says which of them write, block, or are only housekeeping."""

from __future__ import annotations

import hashlib
import re

from .deliveries import find_body_id, hash_id
from .exchange import UNKNOWN_TABLES, Exchange, Meaning
from .framing import Text
from .names import UUID_OR_EMAIL, build_name, mask_key, split_words

HOUSEKEEPING = split_words(
    "PING HELLO AUTH SELECT CLIENT INFO WATCH UNWATCH ECHO QUIT RESET COMMAND CONFIG SCRIPT FUNCTION TIME ROLE READONLY READWRITE "
    "ASKING CLUSTER SENTINEL ACL DBSIZE LASTSAVE SLOWLOG LATENCY MEMORY MODULE DEBUG PUBSUB WAIT WAITAOF SAVE BGSAVE BGREWRITEAOF "
    "REPLCONF REPLICAOF SLAVEOF SHUTDOWN FAILOVER LOLWUT MULTI EXEC DISCARD"
)
READS = split_words(
    "GET MGET GETRANGE STRLEN LCS EXISTS TYPE TTL PTTL EXPIRETIME PEXPIRETIME KEYS SCAN RANDOMKEY DUMP OBJECT TOUCH SORT_RO GETBIT "
    "BITCOUNT BITPOS BITFIELD_RO HGET HMGET HGETALL HKEYS HVALS HLEN HEXISTS HSTRLEN HSCAN HRANDFIELD HTTL HPTTL LLEN LRANGE LINDEX "
    "LPOS SCARD SMEMBERS SISMEMBER SMISMEMBER SRANDMEMBER SSCAN SINTER SINTERCARD SUNION SDIFF ZCARD ZCOUNT ZLEXCOUNT ZSCORE ZMSCORE "
    "ZRANK ZREVRANK ZRANGE ZREVRANGE ZRANGEBYSCORE ZREVRANGEBYSCORE ZRANGEBYLEX ZREVRANGEBYLEX ZSCAN ZRANDMEMBER ZUNION ZINTER "
    "ZINTERCARD ZDIFF XLEN XRANGE XREVRANGE XREAD XINFO XPENDING PFCOUNT GEOPOS GEODIST GEOHASH GEOSEARCH EVAL_RO EVALSHA_RO FCALL_RO "
    "JSON.GET JSON.MGET JSON.TYPE FT.SEARCH FT.AGGREGATE TS.GET TS.RANGE BF.EXISTS"
)
TAKES = split_words(  # blocking or polled, they do nothing unless they return something
    "BLPOP BRPOP BZPOPMIN BZPOPMAX BLMOVE BRPOPLPUSH BLMPOP BZMPOP XREADGROUP LPOP RPOP ZPOPMIN ZPOPMAX LMOVE RPOPLPUSH LMPOP ZMPOP"
)
SCRIPTS = split_words("EVAL EVALSHA EVAL_RO EVALSHA_RO FCALL FCALL_RO")
# Other writes, such as ZADD and scripts, are how job queues keep their books.
MEANINGS: dict[str, Meaning] = {
    **dict.fromkeys(READS, "read"),
    **dict.fromkeys(split_words("INCR INCRBY INCRBYFLOAT HINCRBY HINCRBYFLOAT DECR DECRBY"), "write"),
    **dict.fromkeys(split_words("SET SETEX PSETEX SETNX MSET HSET HMSET JSON.SET"), "set"),
    **dict.fromkeys(split_words("DEL UNLINK HDEL EXPIRE PEXPIRE JSON.DEL"), "invalidate"),
    **dict.fromkeys(split_words("LPUSH RPUSH XADD PUBLISH SPUBLISH"), "publish"),
    "XACK": "acknowledge",
}
# The position of the key where it is not the first argument; 0 if there is none.
KEY_POSITIONS = {
    **dict.fromkeys(["SCAN", "RANDOMKEY", "FLUSHALL", "FLUSHDB", "SWAPDB", "MIGRATE"], 0),
    **dict.fromkeys(["XGROUP", "XINFO", "OBJECT", "BITOP", "LMPOP", "ZMPOP", "SINTERCARD", "ZUNION", "ZINTER", "ZINTERCARD", "ZDIFF"], 2),
    **dict.fromkeys(("BLMPOP", "BZMPOP"), 3),
}
# The arguments that are keys, for commands with several.
KEY_RANGES = {
    **dict.fromkeys(split_words("MGET DEL UNLINK EXISTS TOUCH SINTER SUNION SDIFF PFCOUNT PFMERGE RENAME RENAMENX"), slice(1, None)),
    **dict.fromkeys(split_words("BLPOP BRPOP BZPOPMIN BZPOPMAX JSON.MGET"), slice(1, -1)),
    **dict.fromkeys(split_words("LMOVE BLMOVE RPOPLPUSH BRPOPLPUSH SMOVE COPY LCS"), slice(1, 3)),
    **dict.fromkeys(split_words("MSET MSETNX"), slice(1, None, 2)),
}
# Scripts, patterns, and whatever else can reach keys beyond its first argument.
ANY_KEYS = re.compile(r"EVAL.*|FCALL.*|KEYS|SORT.*|.*STORE|GEORADIUS.*|XREAD.*|(?:JSON\.)?MSET.*|(?!JSON).*\..*")
# A script's first argument is part of its name only if it is such a verb: any other word may be a value.
SCRIPT_VERB = re.compile(
    rb"(?:en|de|re)queue|fetch|n?ack|purge|qsize|push|pop|peek|put|get|set|add|remove|delete|create|update|incr|decr|acquire|release|"
    rb"extend|renew|lock|unlock|reserve|claim|complete|finish|fail|retry|cancel|schedule|publish|consume|heartbeat|cleanup",
    re.IGNORECASE,
)
PRIORITY_SUFFIX = re.compile(rb"\x06\x16\d+$")  # Celery keeps one list for each priority of a queue
MAX_KEYS = 64


def describe_command(command: str, words: list[bytes]) -> Exchange | None:
    """Return the exchange of a command, or None for housekeeping. `words` includes the command itself."""
    if command in HOUSEKEEPING:
        return None
    values, waits = words[1:], command in TAKES
    if command in SCRIPTS and len(words) > 2:
        name, values = _name_script(command, words), words[3:]
    elif command in ("XREAD", "XREADGROUP"):
        upper = [word.upper() for word in words]
        streams = words[upper.index(b"STREAMS") + 1 :] if b"STREAMS" in upper else []
        name, waits = build_name(command, _name_keys(streams[: len(streams) // 2])), waits or b"BLOCK" in upper
    elif command in ("BLPOP", "BRPOP", "BZPOPMIN", "BZPOPMAX"):
        name = build_name(command, _name_keys(words[1:-1]))
    elif command in ("BLMPOP", "BZMPOP") and len(words) > 2 and words[2].isdigit():
        name = build_name(command, _name_keys(words[3 : 3 + int(words[2][:6])]))
    else:
        at = KEY_POSITIONS.get(command, 1)
        name = build_name(command, _name_keys(words[at : at + 1]) if at else "")
    text = Text()
    for value in values:
        text.add(value)
    meaning, effect, keys = MEANINGS.get(command, "other"), command not in READS, _list_keys(command, words)
    exchange = Exchange(name, str(text), (meaning,), effect=effect, waits=waits, reads=keys, writes=keys if effect else ())
    if meaning == "publish" or (effect and command in SCRIPTS):
        exchange.delivery_id = _find_job_id(words[2:MAX_KEYS], is_push=command in ("LPUSH", "RPUSH"))
    return exchange


def _list_keys(command: str, words: list[bytes]) -> tuple[str, ...]:
    """Return the patterns of the keys that a command can reach."""
    if command not in KEY_RANGES and (command in KEY_POSITIONS or ANY_KEYS.fullmatch(command)):
        return UNKNOWN_TABLES
    keys = words[KEY_RANGES.get(command, slice(1, 2))]
    return tuple(sorted({_name_keys([key]) for key in keys})) if 0 < len(keys) <= MAX_KEYS else UNKNOWN_TABLES


def _find_job_id(arguments: list[bytes], is_push: bool) -> str:
    """Return the hash of the id in a job's JSON, or of a pushed UUID, by which RQ refers to a job."""
    for text in (argument.decode(errors="replace") for argument in arguments):
        if found := hash_id(text) if is_push and "@" not in text and UUID_OR_EMAIL.fullmatch(text[:99]) else find_body_id(text):
            return found
    return ""


def _name_keys(keys: list[bytes]) -> str:
    """Name keys in an order that does not depend on the client's."""
    return " ".join(sorted({mask_key(PRIORITY_SUFFIX.sub(b"", key).decode(errors="replace")) for key in keys[:MAX_KEYS]}))


def _name_script(command: str, words: list[bytes]) -> str:
    """Name a script by the start of its SHA-1 or its function, its first key, and its verb: `EVAL 5f2c1a dramatiq enqueue`."""
    if command.startswith("FCALL"):
        script = mask_key(words[1].decode(errors="replace"))
    elif command.startswith("EVALSHA"):
        script = words[1][:6].decode(errors="replace").lower()
    else:
        script = hashlib.sha1(words[1], usedforsecurity=False).hexdigest()[:6]
    key_count = int(words[2][:6]) if words[2].isdigit() else 0
    verb = b"".join(words[3 + key_count : 4 + key_count])
    key = _name_keys(words[3:4]) if key_count else ""
    return build_name(command.replace("SHA", ""), script, key, verb.decode() if SCRIPT_VERB.fullmatch(verb) else "")
