"""Find the anomalies that need no cycle search.

    internal            a transaction's reads do not follow from its own earlier reads and appends
    future-read         a read contains an element that the same transaction appends later
    garbage-read        a read contains an element that was never appended
    G1a                 a read contains an element of a failed transaction
    G1b                 a read ends with an element that was not its writer's last append to that key
    dirty-update        a failed transaction's element is followed, perhaps after unknown ones, by an acknowledged one
    duplicate-elements  a read contains an element twice
    incompatible-order  neither of two reads of a key is a prefix of the other
    lost-update         two transactions read the same version of a key and both appended to it
    fractured-read      a transaction saw another's append to one key, but missed its append to a second key

Aborted reads, intermediate reads and the like violate read committed, or even weaker models, without any cycle. The rules are Elle's, with
`null` and `[]` as the same list. A transaction with unknown outcome whose append was observed has committed (versions.py), and the reads
that it reported count like acknowledged ones.
"""

from __future__ import annotations

from collections.abc import Container, Hashable, Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from splitbrain.checkers.list_append.versions import Elements, Key, Reading, Versions
from splitbrain.checkers.transactions.txns import APPEND, Txn
from splitbrain.harness.core.op import FAIL, INFO, OK


class Finding(NamedTuple):
    """An anomaly without a cycle.

    `txns` are in the order in which the message names them. `element` is the element concerned, if there is one. `lists` depends on the
    type:

        internal            (the expected list or end of the list, the list that was read)
        dirty-update        ((the failed element,), the longest read)
        incompatible-order  (the shorter read, the longer read)
        fractured-read      ((the key in which the writer was seen, its element there), the read that missed the other append)
        any other           (the list that was read,)
    """

    type: str
    txns: tuple[Txn, ...]
    key: Hashable
    element: Hashable = None
    lists: tuple[Elements, ...] = ()
    is_whole_list: bool = False  # for internal: an earlier read determines the whole list, not only its end


def find_phenomena(versions: Versions) -> list[Finding]:
    """Return all anomalies without a cycle, by transaction and by key in history order."""
    findings = [finding for txn in versions.txns for finding in find_txn_phenomena(txn, committed=versions.committed[txn.number])]
    findings += [finding for key in versions.keys.values() for finding in find_key_phenomena(versions, key)]
    return findings + list(find_fractured_reads(versions))


def find_txn_phenomena(txn: Txn, *, committed: bool) -> list[Finding]:
    """Return the anomalies within one transaction."""
    own_findings = [*_find_internal(txn), *_find_future_reads(txn)] if committed else []
    return own_findings + list(_find_duplicates(txn))


def find_key_phenomena(versions: Versions, key: Key) -> list[Finding]:
    """Return the anomalies in the appends and reads of one key."""
    findings = [*_find_uncommitted_elements(key), *_find_intermediate_reads(key), *_find_dirty_updates(versions, key)]
    return [*findings, *_find_incompatible_reads(key), *_find_lost_updates(key)]


def _find_internal(txn: Txn) -> Iterator[Finding]:
    """Replay the transaction and yield the first mismatch for each key. Until a key is read, only the end of its list is known."""
    expected_by_key: dict[Hashable, tuple[bool, Elements]] = {}  # key -> (the whole list is known, list or its end)
    reported: set[Hashable] = set()
    for mop in txn.mops:
        is_whole_list, expected = expected_by_key.get(mop.key, (False, ()))
        if mop.kind == APPEND:
            expected_by_key[mop.key] = (is_whole_list, (*expected, mop.value))
            continue
        if mop.value is None:
            continue
        fits = mop.value == expected if is_whole_list else mop.value[len(mop.value) - len(expected) :] == expected
        if not fits and mop.key not in reported:
            reported.add(mop.key)
            yield Finding("internal", (txn,), mop.key, None, (expected, mop.value), is_whole_list)
        expected_by_key[mop.key] = (True, mop.value)


def _find_future_reads(txn: Txn) -> Iterator[Finding]:
    """Yield the reads of elements that the transaction appends later, by walking its micro-ops backwards."""
    later_appends: dict[Hashable, set[Hashable]] = {}
    reported = set()
    for mop in reversed(txn.mops):
        if mop.kind == APPEND:
            later_appends.setdefault(mop.key, set()).add(mop.value)
            continue
        for element in mop.value or ():
            if element in later_appends.get(mop.key, ()) and (mop.key, element) not in reported:
                reported.add((mop.key, element))
                yield Finding("future-read", (txn,), mop.key, element, (mop.value,))


def _find_duplicates(txn: Txn) -> Iterator[Finding]:
    for mop in txn.mops:
        if mop.kind == APPEND or not mop.value or len(set(mop.value)) == len(mop.value):
            continue
        seen: set[Hashable] = set()
        for element in mop.value or ():
            if element in seen:
                yield Finding("duplicate-elements", (txn,), mop.key, element, (mop.value,))
                break
            seen.add(element)


def _find_uncommitted_elements(key: Key) -> Iterator[Finding]:
    """Yield garbage-read and G1a findings, one for each reading transaction and element, from its first read with that element."""
    failed = {element for element, append in key.appends.items() if append.txn.outcome == FAIL}
    uncommitted: dict[Elements, list[Hashable]] = {}
    reported: set[tuple[int, Hashable]] = set()
    for reading in key.readings:
        if reading.elements not in uncommitted:
            uncommitted[reading.elements] = [e for e in dict.fromkeys(reading.elements) if e in failed or e not in key.appends]
        for element in uncommitted[reading.elements]:
            if (reading.txn.number, element) in reported:
                continue
            reported.add((reading.txn.number, element))
            if element in failed:
                yield Finding("G1a", (key.appends[element].txn, reading.txn), key.name, element, (reading.elements,))
            else:
                yield Finding("garbage-read", (reading.txn,), key.name, element, (reading.elements,))


def _find_intermediate_reads(key: Key) -> Iterator[Finding]:
    reported: set[tuple[int, Hashable]] = set()
    for reading in key.readings:
        if not reading.elements:
            continue
        element = reading.elements[-1]
        append = key.appends.get(element)
        if append is None or append.final or append.txn is reading.txn or append.txn.outcome == FAIL:
            continue
        if (reading.txn.number, element) not in reported:
            reported.add((reading.txn.number, element))
            yield Finding("G1b", (append.txn, reading.txn), key.name, element, (reading.elements,))


def _find_dirty_updates(versions: Versions, key: Key) -> Iterator[Finding]:
    # Walk the version order, remembering the latest element of a failed transaction. Writers with unknown outcome leave
    # it as it is.
    failed_element: Hashable = None
    for element in key.order:
        append = key.appends.get(element)
        if append is None:
            failed_element = None
        elif append.txn.outcome == FAIL:
            failed_element = element
        elif append.txn.outcome == OK and failed_element is not None:
            assert key.longest is not None
            yield Finding(
                "dirty-update",
                (key.appends[failed_element].txn, append.txn, key.longest.txn),
                key.name,
                element,
                ((failed_element,), key.longest.elements),
            )
            failed_element = None
        else:
            assert append.txn.outcome in (OK, INFO)


def _find_incompatible_reads(key: Key) -> Iterator[Finding]:
    if key.compatible:
        return
    first_reading_of: dict[Elements, Reading] = {}
    for reading in key.readings:
        first_reading_of.setdefault(reading.elements, reading)
    distinct = sorted(first_reading_of, key=len)  # stable: of one length, the first read first
    # "Is a prefix of" is transitive, so it is enough to compare neighbours by length.
    for shorter, longer in pairwise(distinct):
        if longer[: len(shorter)] != shorter:
            yield Finding(
                "incompatible-order", (first_reading_of[shorter].txn, first_reading_of[longer].txn), key.name, None, (shorter, longer)
            )


def _find_lost_updates(key: Key) -> Iterator[Finding]:
    updaters_by_version: dict[Elements, list[Txn]] = {}
    examined_txns: set[int] = set()
    for reading in key.readings:
        txn = reading.txn
        if txn.number in examined_txns:
            continue
        examined_txns.add(txn.number)
        mops = [mop for mop in txn.mops if mop.key == key.name]
        # Only a transaction whose first access to the key is a read shows the version that it built on.
        if mops[0].kind != APPEND and mops[0].value is not None and any(mop.kind == APPEND for mop in mops):
            updaters_by_version.setdefault(mops[0].value, []).append(txn)
    for elements, txns in updaters_by_version.items():
        if len(txns) > 1:
            yield Finding("lost-update", tuple(txns), key.name, None, (elements,))


def find_fractured_reads(versions: Versions, readers: Container[int] | None = None) -> Iterator[Finding]:
    """Yield one fractured read per reader and writer, with the first key that shows the writer and the first other key that misses it."""
    readings_by_txn: dict[int, list[tuple[Hashable, Reading]]] = {}
    for name, key in versions.keys.items():
        for reading in key.readings:
            readings_by_txn.setdefault(reading.txn.number, []).append((name, reading))
    multi_key_writers = {txn.number for txn in versions.txns if len({mop.key for mop in txn.mops if mop.kind == APPEND}) > 1}
    for number, readings in sorted(readings_by_txn.items()):
        if (readers is not None and number not in readers) or all(name == readings[0][0] for name, _ in readings):
            continue
        visible_by_writer: dict[int, dict[Hashable, Hashable]] = {}  # writer -> key -> the first element there that shows it
        for name, reading in readings:
            for element in reading.elements:
                append = versions.keys[name].appends.get(element)
                if append is not None and append.txn.number in multi_key_writers and append.txn.number != number:
                    visible_by_writer.setdefault(append.txn.number, {}).setdefault(name, element)
        for writer, visible in visible_by_writer.items():
            missing = _find_missed_append(versions.numbered[writer], readings, visible) if versions.committed[writer] else None
            if missing is not None:
                yield missing


def _find_missed_append(writer: Txn, readings: Sequence[tuple[Hashable, Reading]], visible: dict[Hashable, Hashable]) -> Finding | None:
    """Return a fractured read if `readings` miss an append of `writer` to one key, though another key shows that writer.

    `visible` maps each key that shows the writer to the first of its elements there.
    """
    for mop in writer.mops:
        visible_key = next((key for key in visible if key != mop.key), None)
        if mop.kind != APPEND or visible_key is None:
            continue
        for name, reading in readings:
            if name == mop.key and mop.value not in reading.elements:
                return Finding(
                    "fractured-read", (writer, reading.txn), name, mop.value, ((visible_key, visible[visible_key]), reading.elements)
                )
    return None
