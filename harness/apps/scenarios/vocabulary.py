"""The words that stay readable in names even if a row holds them, as an audit row holds `delete`. None of them identifies a person."""

from __future__ import annotations

import re
from functools import lru_cache

from splitbrain.harness.apps.verdict import roles

# What Splitbrain itself writes into the names of messages and findings.
OWN_WORDS = """
    ack added after answer at basic before bookkeeping changed commit crash data del different double done duplicate effect exchange exec
    false fewer get grpc half head in insert length less loss lost mail masked message missing more null of once other patch pending post
    publish put race redelivery refused removed row see select send sent server set tls true value write
"""
# The parts of those patterns in roles.py that have several words, such as `last_login`.
ROLE_PARTS = """
    access accessed active agent assignee booking call checked date delivered delivery due entry execution id inventory item kvstore last
    line login next on order outcome polled posting receive registration request reservation response result reversion run sign stock sync
    synced thumbnail ticket triggered try unix used user val
"""
# What applications usually call their operations, resources and states.
USUAL_WORDS = """
    accept accepted account activate add address admin all api app apply approve archive article assign auth basket bid body book buy
    capture cart category change charge checkout claim close comment complete completed config confirm confirmed content copy counter coupon
    create created credit customer debit default delete deposit description disable download draft edit email enable event export file
    follow group home html import invite invoice issue join json key label leave like link logout me member merge move name new note
    notification ok open page paid password pay payment php point price private product profile project public purchase ready redeem
    register release remove rename reply report reserve reset restore review role running save score setting share ship shipped signup start
    stop submit subscribe tag team text topup transfer unfollow unlock unsubscribe update upload view vote wallet webhook withdraw
"""
COMMON_WORDS = frozenset(f"{OWN_WORDS} {ROLE_PARTS} {USUAL_WORDS}".split())
NUMBER_OR_LETTER = re.compile(r"v?\d+|[a-z]")
TABLE_ROLES = (roles.SIDE_WORD, roles.SIDE_TABLE, roles.QUEUE_WORD, roles.QUEUE_TABLE, roles.WORKER_WORD, roles.SIDE_CALL)
COLUMN_ROLES = (
    roles.AMOUNT_COLUMN,
    roles.COUNTED_COLUMN,
    roles.FLAG_COLUMN,
    roles.SEQUENCE_COLUMN,
    roles.SIDE_COLUMN,
    roles.STATE_COLUMN,
    roles.SUM_COLUMN,
    roles.TODO_COLUMN,
    roles.UNDONE_COLUMN,
)


@lru_cache(roles.MAX_CACHED_NAMES)
def has_role(word: str) -> bool:
    """Return True if the verdict draws a conclusion from this lower-case word in a name, so that masking it could change the verdict."""
    if roles.says(roles.FAILURE, word) or roles.says(roles.RETRY, word):
        return True
    if any(pattern.fullmatch(roles.make_singular(word)) for pattern in TABLE_ROLES):
        return True
    return any(pattern.fullmatch(word) for pattern in COLUMN_ROLES)


def is_common(word: str) -> bool:
    """Return True if a lower-case word is never masked by itself."""
    if word in COMMON_WORDS or roles.make_singular(word) in COMMON_WORDS:
        return True
    return has_role(word) or bool(NUMBER_OR_LETTER.fullmatch(word))
