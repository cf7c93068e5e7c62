"""The pattern files of quorum_store's nodes. Together with `quorum_runtime` they form the program that each node runs.

This is Splitbrain's own system under test: small enough to read completely, and real enough (processes, TCP, fsync) to test with faults. It
needs only the standard library (Python 3.9 or newer) and no other part of Splitbrain.

All files use three terms of the runtime. A pattern is one technique, in a file with a function `install` (node.py). A cell is one
replicated value, whose state only grows by merging. A tag is the unique, totally ordered version of a write; its first element is a
timestamp or a counter (both in cells.py).

A pattern is loaded only if it is on, and each file names its source. Start with registers.py and sets.py (by quorums) and abd.py (atomic
registers); then siblings.py, causal.py, events.py and compaction.py. Files named *_naive.py show the anomaly that their counterpart
prevents, and kind_*.py define how cells merge. trips.py only measures.
"""
