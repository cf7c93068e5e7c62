"""Checks a stored run or a history file: runs checkers within a budget, verifies witnesses, and relates anomalies to faults.

Start with `checking.py`. A *case* (`jobs/case.py`) is a history with its checkers and their context. A *witness* is the set of operations
that shows an anomaly; `witnesses/verify.py` re-checks it, and `shrink.py` minimizes a failing history.
"""
