"""Comparing the replicas of a system: during a run (convergence.py), and for `splitbrain diff` (compare.py)."""
