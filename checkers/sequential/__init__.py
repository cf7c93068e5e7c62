"""Registers under models weaker than linearizability: sequential, causal and PRAM consistency, each decided by its definition.

The question is whether one order of the operations (for causal and PRAM, one view per process) keeps each process's order and explains
every result. Real time plays no part. programs.py reads the history, and graph.py derives the order that is forced. For sequential
consistency, search.py then searches the remaining orders completely, within a budget of states. For causal and PRAM, views.py needs no
search.

A violation rules out the model and all models that imply it. checker.py lists the cases in which the verdict is `unknown`.

Sources: Lamport 1979; Ahamad et al. 1995; Lipton & Sandberg 1988; Gibbons & Korach 1997.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr

__getattr__ = lazy_getattr(
    __name__, CausalRegister="checker", PramRegister="checker", SequentialRegister="checker", verify_witness="verifier"
)
