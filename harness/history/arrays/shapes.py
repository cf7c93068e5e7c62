"""The shapes of an op's value that a table (table.py) takes apart while it reads. k, a and b are scalars that have a code (codes.py).

    shape        the value                      key      value    second
    ATOM         a                              MISSING  a
    PAIR         [k, a]                         k        a
    NESTED       [k, [a, b]]                    k        a        b
    KEYED        {"key": k, "value": a}         k        a
    KEYED_PAIR   {"key": k, "value": [a, b]}    k        a        b
    KEYED_OTHER  {"key": k, "value": anything}  k        MISSING
    OTHER        anything, or the nemesis's     MISSING  MISSING

Whether the k of a PAIR is a key depends on the other ops (keys.py): it may be the old value of a cas. `second` is 0 where it is blank.
"""

ATOM, PAIR, NESTED, KEYED, KEYED_PAIR, KEYED_OTHER, OTHER = range(7)
# The forms of a history of registers, as the shapes of a read, a write and a cas: without keys, with tuples, and with named keys.
UNKEYED, TUPLES, NAMED = (ATOM, ATOM, PAIR), (PAIR, PAIR, NESTED), (KEYED, KEYED, KEYED_PAIR)
