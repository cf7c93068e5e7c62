"""Linearizable registers: whether some order of a key's operations respects real time and explains every answer.

This covers read/write/cas registers, and string appends in key-value stores. Linearizability is local (Herlihy & Wing 1990, theorem 1): a
history is linearizable exactly if the operations on each key are. So each key is checked separately:

- If its written values are unique, by the zone algorithm of Gibbons & Korach 1997, in O(n log n) (zones.py).
- Otherwise by a complete search, the just-in-time linearization of Lowe 2017 (search.py; compiled.py has two compiled versions).

fast.py decides the keys of a large history on arrays, and passes on only those that are not linearizable.
window.py shrinks a violation to a few operations, and verifier.py verifies those by brute force. A violation rules out linearizable and
strict-serializable. The verdict is `unknown` if a key's search exceeds its budget of configurations, never because of a time limit.
A *configuration* is one candidate that the search tracks: a value of the register, and which operations have taken effect.

A *crashed* operation is one with an unknown outcome: it may take effect at any time after its invocation, or never.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr

__getattr__ = lazy_getattr(__name__, verify_witness="verifier")
