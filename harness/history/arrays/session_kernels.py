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
EVENT_BYTES = 18  # in dbcop's files: a flag, two fields and a flag
COMMITTED, WITHOUT_SUCCESS, FAILED_WRITES = range(3)  # the outcomes of dbcop's transactions


@njit(cache=True, nogil=True, _nrt=False)
def parse_plume(buf, is_write, key, value, session, txn):  # type: ignore[no-untyped-def]
    """Fill the columns from lines `f(key,value,session,txn)`. Return their number, or -1 if a line is unusual."""
    pos = count = 0
    while pos < len(buf):
        if pos + 2 >= len(buf) or (buf[pos] != R and buf[pos] != W) or buf[pos + 1] != PAREN:
            return -1
        is_write[count] = buf[pos] == W
        pos, key[count] = integer_at(buf, pos + 2)
        pos, value[count] = integer_at(buf, skip_spaces(buf, byte_at(buf, pos, COMMA)))
        pos, session[count] = integer_at(buf, skip_spaces(buf, byte_at(buf, pos, COMMA)))
        pos, txn[count] = integer_at(buf, skip_spaces(buf, byte_at(buf, pos, COMMA)))
        pos = line_end(buf, byte_at(buf, pos, PAREN_END))
        if pos < 0 or session[count] < 0 or txn[count] < ABORTED:
            return -1
        count += 1
    return count


@njit(cache=True, nogil=True)
def parse_awdit(buf, is_write, key, value, session, txn):  # type: ignore[no-untyped-def]
    """Fill the columns from lines `f key value` and separators. Return the number of micro-ops, or -1 if a line is unusual."""
    pos = count = session_count = txn_count = 0
    txn_has_mops = session_has_mops = False
    while pos < len(buf):
        if buf[pos] == R or buf[pos] == W:
            if pos + 1 >= len(buf) or buf[pos + 1] != BLANK:
                return -1
            is_write[count] = buf[pos] == W
            pos, key[count] = integer_at(buf, pos + 2)
            if pos < 0 or pos >= len(buf) or buf[pos] != BLANK or key[count] < 0:
                return -1
            pos, value[count] = integer_at(buf, pos + 1)
            if pos < 0 or value[count] < 0:
                return -1
            txn_has_mops = session_has_mops = True
            session[count], txn[count] = session_count, txn_count
            count += 1
        elif buf[pos] == MINUS or buf[pos] == EQUALS:
            separator = buf[pos]
            while pos < len(buf) and buf[pos] == separator:
                pos += 1
            # A separator starts a new transaction or session only if the current one has a micro-op.
            txn_count += txn_has_mops
            txn_has_mops = False
            if separator == EQUALS:
                session_count += session_has_mops
                session_has_mops = False
        pos = line_end(buf, pos)
        if pos < 0:
            return -1
    return count


@njit(cache=True, nogil=True)
def _read_field(buf, pos, number):  # type: ignore[no-untyped-def]
    """Return field `number` of the record at `pos`: 8 big-endian bytes, reinterpreted as an int64."""
    bits = np.uint64(0)
    for j in range(pos + 1 + 8 * number, pos + 9 + 8 * number):
        bits = (bits << np.uint64(8)) | np.uint64(buf[j])
    return np.int64(bits)


@njit(cache=True, nogil=True)
def parse_cobra(buf, counts, is_write, reads_initial, key, value, writer_txn, txn_first_mop, txn_size):  # type: ignore[no-untyped-def]
    """Append the records of one log (see cobra.py) to the columns. Return False if a record is unusual.

    counts                   the numbers of micro-ops and of transactions so far; updated
    is_write, key            per micro-op
    reads_initial            per micro-op: whether it reads the initial state
    value                    per micro-op: the write id
    writer_txn               per micro-op: the transaction that a read names as the writer, or a write's own transaction
    txn_first_mop, txn_size  per transaction: the range of its micro-ops
    """
    pos = 0
    in_txn = False
    txn_id = np.int64(0)
    mop_count, txn_count = counts[0], counts[1]
    while pos < len(buf):
        kind = buf[pos]
        # A record is its letter followed by one (S, C), three (W) or four (R) fields of 8 bytes.
        length = 9 if kind in (S, C) else 25 if kind == BIG_W else 33 if kind == BIG_R else 0
        # S must come outside a transaction, and every other record inside one.
        if length == 0 or pos + length > len(buf) or (kind == S) == in_txn:
            return False
        if kind == S:
            txn_id, in_txn = _read_field(buf, pos, 0), True
            txn_first_mop[txn_count], txn_size[txn_count] = mop_count, 0
        elif kind == C:
            if _read_field(buf, pos, 0) != txn_id:
                return False
            in_txn = False
            txn_count += 1
        else:
            # A read has the writer's transaction as an extra first field, which shifts the others by one.
            is_read = kind == BIG_R
            writer_txn[mop_count] = _read_field(buf, pos, 0) if is_read else txn_id
            value[mop_count], key[mop_count] = _read_field(buf, pos, is_read), _read_field(buf, pos, is_read + 1)
            is_write[mop_count] = not is_read
            has_marker = value[mop_count] == INITIAL or value[mop_count] == NULL
            reads_initial[mop_count] = is_read and has_marker
            # A read of the initial state must have a marker in both fields, and any other read in neither.
            if is_read and has_marker != (writer_txn[mop_count] == INITIAL or writer_txn[mop_count] == NULL):
                return False
            txn_size[txn_count] += 1
            mop_count += 1
        pos += length
    counts[0], counts[1] = mop_count, txn_count
    return not in_txn


@njit(cache=True, nogil=True)
def _find_slot(table, first_keys, second_keys, first_key, second_key):  # type: ignore[no-untyped-def]
    """Return the slot of (first_key, second_key) in a linear-probing hash table, or the free slot where it belongs.

    `table` holds indexes into `first_keys` and `second_keys`, or -1. Its size is a power of two.
    """
    mixed = (np.uint64(first_key) * np.uint64(0x9E3779B97F4A7C15)) ^ (np.uint64(second_key) * np.uint64(0xC2B2AE3D27D4EB4F))
    mask = len(table) - 1
    slot = np.int64((mixed ^ (mixed >> np.uint64(29))) & np.uint64(mask))
    while table[slot] >= 0 and (first_keys[table[slot]] != first_key or second_keys[table[slot]] != second_key):
        slot = (slot + 1) & mask
    return slot


@njit(cache=True, nogil=True)
def number_transactions(session, txn, txn_of_mop, txn_session, txn_id):  # type: ignore[no-untyped-def]
    """Number the transactions in the order of their first lines. Return (their number, whether the lines of each are contiguous).

    session, txn         per line: the input
    txn_of_mop           per line: gets the number of its transaction
    txn_session, txn_id  per transaction: get its session and its id (ABORTED if it aborted)

    A session's aborted lines form one transaction until another transaction of that session follows.
    """
    txn_count = 0
    contiguous = True
    txn_table = np.full(1 << 12, -1, np.int64)  # hash table: (id, session) -> number of the committed transaction
    latest_txn = np.full(1 << 8, -1, np.int64)  # per session: the transaction of its latest line
    session_ids = np.zeros(1 << 8, np.int64)  # per session: its id in the file
    zeros = np.zeros(1 << 8, np.int64)  # a constant second key, so that `_find_slot` also serves for sessions
    session_count = 0
    session_table = np.full(1 << 10, -1, np.int64)  # hash table: session id -> index into the three arrays above
    for i in range(len(session)):
        # Fast path: the line continues the transaction of the previous line.
        if i > 0 and session[i] == session[i - 1] and txn[i] == txn[i - 1]:
            txn_of_mop[i] = txn_of_mop[i - 1]
            continue
        # Look up the session, and add it if it is new.
        slot = _find_slot(session_table, session_ids, zeros, session[i], 0)
        session_index = session_table[slot]
        if session_index < 0:
            session_index = session_count
            session_table[slot], session_ids[session_index] = session_index, session[i]
            session_count += 1
            if session_count == len(session_ids):  # grow the session arrays and rehash
                session_ids, zeros = np.concatenate((session_ids, session_ids)), np.concatenate((zeros, zeros))
                latest_txn = np.concatenate((latest_txn, np.full(session_count, -1, np.int64)))
                session_table = np.full(8 * len(session_ids), -1, np.int64)
                for k in range(session_count):
                    session_table[_find_slot(session_table, session_ids, zeros, session_ids[k], 0)] = k
        # Find the transaction that this line continues, or -1 if it begins a new one.
        txn_number = latest_txn[session_index]
        if txn[i] == ABORTED:
            if txn_number < 0 or txn_id[txn_number] != ABORTED:
                txn_number = -1
        else:
            slot = _find_slot(txn_table, txn_id, txn_session, txn[i], session[i])
            txn_number = txn_table[slot]
            if txn_number < 0:
                txn_table[slot] = txn_count
        if txn_number < 0:
            txn_session[txn_count], txn_id[txn_count] = session[i], txn[i]
            txn_number = txn_count
            txn_count += 1
            if 2 * txn_count >= len(txn_table):  # keep the table less than half full
                txn_table = np.full(4 * len(txn_table), -1, np.int64)
                for k in range(txn_count):
                    if txn_id[k] != ABORTED:
                        txn_table[_find_slot(txn_table, txn_id, txn_session, txn_id[k], txn_session[k])] = k
        else:
            contiguous = False  # the transaction resumes after lines of another one
        txn_of_mop[i] = latest_txn[session_index] = txn_number
    return txn_count, contiguous


@njit(cache=True, nogil=True)
def find_ranges(txn_of_mop, txn_first_mop, txn_size):  # type: ignore[no-untyped-def]
    """Fill in the start and number of each transaction's micro-ops, which must be contiguous."""
    txn_size[:] = 0
    for i in range(len(txn_of_mop)):
        if txn_size[txn_of_mop[i]] == 0:
            txn_first_mop[txn_of_mop[i]] = i
        txn_size[txn_of_mop[i]] += 1


@njit(cache=True, nogil=True, _nrt=False)
def _read_little_endian(buf, pos):  # type: ignore[no-untyped-def]
    """Return the 8 bytes at `pos` as an int64, or -1 if the file ends before them."""
    if pos + 8 > len(buf):
        return np.int64(-1)
    number = np.int64(0)
    for byte in range(8):
        number |= np.int64(buf[pos + byte]) << 8 * byte
    return number


@njit(cache=True, nogil=True, _nrt=False)
def _copy_events(buf, begin, end, success, only_writes, mop, is_write, key, value):  # type: ignore[no-untyped-def]
    """Append dbcop's events with this success flag to the micro-ops, of which there are `mop`. Return their new number."""
    for pos in range(begin, end, EVENT_BYTES):
        if buf[pos + EVENT_BYTES - 1] == success and (buf[pos] or not only_writes):
            is_write[mop], key[mop], value[mop] = buf[pos] == 1, _read_little_endian(buf, pos + 1), _read_little_endian(buf, pos + 9)
            mop += 1
    return mop


@njit(cache=True, nogil=True, _nrt=False)
def parse_dbcop(buf, is_write, key, value, session, outcome, txn_end):  # type: ignore[no-untyped-def]
    """Parse dbcop's list of sessions (see dbcop.py). Return the number of transactions, or -1 if the list is malformed.

    `is_write`, `key` and `value` are per micro-op. The others are per transaction: `txn_end` is the end of its range of micro-ops.
    """
    session_count, pos, mop, txn = _read_little_endian(buf, np.int64(0)), np.int64(8), np.int64(0), 0
    for number in range(session_count):
        txn_count, pos = _read_little_endian(buf, pos), pos + 8
        if txn_count < 0:
            return -1
        for _ in range(txn_count):
            event_count, begin = _read_little_endian(buf, pos), pos + 8
            if event_count < 0 or event_count > (len(buf) - begin - 1) // EVENT_BYTES:
                return -1
            end = begin + event_count * EVENT_BYTES
            flags = buf[end]
            for event in range(begin, end, EVENT_BYTES):
                flags |= buf[event] | buf[event + EVENT_BYTES - 1]
            if flags > 1:
                return -1
            is_failed, pos = buf[end] == 0, end + 1
            successful_end = _copy_events(buf, begin, end, np.int64(1), is_failed, mop, is_write, key, value)
            mop = _copy_events(buf, begin, end, np.int64(0), np.bool_(True), successful_end, is_write, key, value)
            if not is_failed:
                session[txn], outcome[txn], txn_end[txn] = number, COMMITTED, successful_end
                txn += 1
            if is_failed or mop > successful_end:
                session[txn], outcome[txn], txn_end[txn] = number, WITHOUT_SUCCESS if is_failed else FAILED_WRITES, mop
                txn += 1
    return txn if pos == len(buf) and session_count >= 0 else -1
