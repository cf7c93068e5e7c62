"""The kernels of session_columns.py: they parse a file into one array entry per micro-op, and group these into transactions.

A million transactions are 50 MB of text. Reading them line by line takes half a minute in Python, and half a second compiled. Plume's line
`w(1,5,2,7)`, for example, gives write True, key 1, value 5, session 2 and txn 7. `buf` is the file's bytes and `pos` a position in them
(see scan.py).

Invariant: the kernels accept a subset of what the formats' general readers accept (no empty lines in Plume's text, and fewer optional
spaces), and give it the same meaning. Any other line is called unusual, and its file is left to those pure-Python readers.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.scan import COMMA, MINUS, byte_at, integer_at, line_end, skip_spaces

R, W, PAREN, PAREN_END, BLANK, EQUALS, ONE = (ord(c) for c in "rw() =1")
ABORTED = -1
S, C, BIG_W, BIG_R = (ord(c) for c in "SCWR")  # records of Cobra's logs
INITIAL, NULL = 0xBEBEEBEE, 0xDEADBEEF  # Cobra's markers for a read of the initial state
MIN_RECORD_BYTES = 9  # a letter and one field


@njit(cache=True, nogil=True, _nrt=False)
def parse_plume(d, write, key, value, session, txn):  # type: ignore[no-untyped-def]
    """Fill the columns from lines `f(key,value,session,txn)`. Return their number, or -1 if a line is unusual."""
    at = count = 0
    while at < len(d):
        if at + 2 >= len(d) or (d[at] != R and d[at] != W) or d[at + 1] != PAREN:
            return -1
        write[count] = d[at] == W
        at, key[count] = integer_at(d, at + 2)
        at, value[count] = integer_at(d, skip_spaces(d, byte_at(d, at, COMMA)))
        at, session[count] = integer_at(d, skip_spaces(d, byte_at(d, at, COMMA)))
        at, txn[count] = integer_at(d, skip_spaces(d, byte_at(d, at, COMMA)))
        at = line_end(d, byte_at(d, at, PAREN_END))
        if at < 0 or session[count] < 0 or txn[count] < ABORTED:
            return -1
        count += 1
    return count


@njit(cache=True, nogil=True)
def parse_awdit(d, write, key, value, session, txn):  # type: ignore[no-untyped-def]
    """Fill the columns from lines `f key value` and separators. Return the number of micro-ops, or -1 if a line is unusual."""
    at = count = sessions = txns = 0
    open_txn = open_session = False
    while at < len(d):
        if d[at] == R or d[at] == W:
            if at + 1 >= len(d) or d[at + 1] != BLANK:
                return -1
            write[count] = d[at] == W
            at, key[count] = integer_at(d, at + 2)
            if at < 0 or at >= len(d) or d[at] != BLANK or key[count] < 0:
                return -1
            at, value[count] = integer_at(d, at + 1)
            if at < 0 or value[count] < 0:
                return -1
            open_txn = open_session = True
            session[count], txn[count] = sessions, txns
            count += 1
        elif d[at] == MINUS or d[at] == EQUALS:
            separator = d[at]
            while at < len(d) and d[at] == separator:
                at += 1
            # A separator starts a new transaction or session only if the current one has a micro-op.
            txns += open_txn
            open_txn = False
            if separator == EQUALS:
                sessions += open_session
                open_session = False
        at = line_end(d, at)
        if at < 0:
            return -1
    return count


@njit(cache=True, nogil=True)
def _read_field(d, at, number):  # type: ignore[no-untyped-def]
    """Return field `number` of the record at `pos`: 8 big-endian bytes, reinterpreted as an int64."""
    bits = np.uint64(0)
    for j in range(at + 1 + 8 * number, at + 9 + 8 * number):
        bits = (bits << np.uint64(8)) | np.uint64(d[j])
    return np.int64(bits)


@njit(cache=True, nogil=True)
def parse_cobra(d, counts, write, null, key, value, claim, start, size):  # type: ignore[no-untyped-def]
    """Append the records of one log (see cobra.py) to the columns. Return False if a record is unusual.

    counts                   the numbers of micro-ops and of transactions so far; updated
    is_write, key            per micro-op
    reads_initial            per micro-op: whether it reads the initial state
    value                    per micro-op: the write id
    writer_txn               per micro-op: the transaction that a read names as the writer, or a write's own transaction
    txn_first_mop, txn_size  per transaction: the range of its micro-ops
    """
    at = 0
    inside = False
    txn_id = np.int64(0)
    mops, txns = counts[0], counts[1]
    while at < len(d):
        kind = d[at]
        # A record is its letter followed by one (S, C), three (W) or four (R) fields of 8 bytes.
        length = 9 if kind in (S, C) else 25 if kind == BIG_W else 33 if kind == BIG_R else 0
        # S must come outside a transaction, and every other record inside one.
        if length == 0 or at + length > len(d) or (kind == S) == inside:
            return False
        if kind == S:
            txn_id, inside = _read_field(d, at, 0), True
            start[txns], size[txns] = mops, 0
        elif kind == C:
            if _read_field(d, at, 0) != txn_id:
                return False
            inside = False
            txns += 1
        else:
            # A read has the writer's transaction as an extra first field, which shifts the others by one.
            is_read = kind == BIG_R
            claim[mops] = _read_field(d, at, 0) if is_read else txn_id
            value[mops], key[mops] = _read_field(d, at, is_read), _read_field(d, at, is_read + 1)
            write[mops] = not is_read
            marked = value[mops] == INITIAL or value[mops] == NULL
            null[mops] = is_read and marked
            # A read of the initial state must have a marker in both fields, and any other read in neither.
            if is_read and marked != (claim[mops] == INITIAL or claim[mops] == NULL):
                return False
            size[txns] += 1
            mops += 1
        at += length
    counts[0], counts[1] = mops, txns
    return not inside


@njit(cache=True, nogil=True)
def _find_slot(table, ids, others, one, other):  # type: ignore[no-untyped-def]
    """Return the slot of (first_key, second_key) in a linear-probing hash table, or the free slot where it belongs.

    `table` holds indexes into `first_keys` and `second_keys`, or -1. Its size is a power of two.
    """
    mixed = (np.uint64(one) * np.uint64(0x9E3779B97F4A7C15)) ^ (np.uint64(other) * np.uint64(0xC2B2AE3D27D4EB4F))
    mask = len(table) - 1
    slot = np.int64((mixed ^ (mixed >> np.uint64(29))) & np.uint64(mask))
    while table[slot] >= 0 and (ids[table[slot]] != one or others[table[slot]] != other):
        slot = (slot + 1) & mask
    return slot


@njit(cache=True, nogil=True)
def number_transactions(session, txn, of_op, txn_session, txn_id):  # type: ignore[no-untyped-def]
    """Number the transactions in the order of their first lines. Return (their number, whether the lines of each are contiguous).

    session, txn         per line: the input
    txn_of_mop           per line: gets the number of its transaction
    txn_session, txn_id  per transaction: get its session and its id (ABORTED if it aborted)

    A session's aborted lines form one transaction until another transaction of that session follows.
    """
    count = 0
    contiguous = True
    table = np.full(1 << 12, -1, np.int64)  # hash table: (id, session) -> number of the committed transaction
    newest = np.full(1 << 8, -1, np.int64)  # per session: the transaction of its latest line
    session_ids = np.zeros(1 << 8, np.int64)  # per session: its id in the file
    zeros = np.zeros(1 << 8, np.int64)  # a constant second key, so that `_find_slot` also serves for sessions
    sessions = 0
    session_table = np.full(1 << 10, -1, np.int64)  # hash table: session id -> index into the three arrays above
    for i in range(len(session)):
        # Fast path: the line continues the transaction of the previous line.
        if i > 0 and session[i] == session[i - 1] and txn[i] == txn[i - 1]:
            of_op[i] = of_op[i - 1]
            continue
        # Look up the session, and add it if it is new.
        slot = _find_slot(session_table, session_ids, zeros, session[i], 0)
        session_index = session_table[slot]
        if session_index < 0:
            session_index = sessions
            session_table[slot], session_ids[session_index] = session_index, session[i]
            sessions += 1
            if sessions == len(session_ids):  # grow the session arrays and rehash
                session_ids, zeros = np.concatenate((session_ids, session_ids)), np.concatenate((zeros, zeros))
                newest = np.concatenate((newest, np.full(sessions, -1, np.int64)))
                session_table = np.full(8 * len(session_ids), -1, np.int64)
                for k in range(sessions):
                    session_table[_find_slot(session_table, session_ids, zeros, session_ids[k], 0)] = k
        # Find the transaction that this line continues, or -1 if it begins a new one.
        known = newest[session_index]
        if txn[i] == ABORTED:
            if known < 0 or txn_id[known] != ABORTED:
                known = -1
        else:
            slot = _find_slot(table, txn_id, txn_session, txn[i], session[i])
            known = table[slot]
            if known < 0:
                table[slot] = count
        if known < 0:
            txn_session[count], txn_id[count] = session[i], txn[i]
            known = count
            count += 1
            if 2 * count >= len(table):  # keep the table less than half full
                table = np.full(4 * len(table), -1, np.int64)
                for k in range(count):
                    if txn_id[k] != ABORTED:
                        table[_find_slot(table, txn_id, txn_session, txn_id[k], txn_session[k])] = k
        else:
            contiguous = False  # the transaction resumes after lines of another one
        of_op[i] = newest[session_index] = known
    return count, contiguous


@njit(cache=True, nogil=True)
def find_ranges(of_op, start, size):  # type: ignore[no-untyped-def]
    """Fill in the start and number of each transaction's micro-ops, which must be contiguous."""
    size[:] = 0
    for i in range(len(of_op)):
        if size[of_op[i]] == 0:
            start[of_op[i]] = i
        size[of_op[i]] += 1
