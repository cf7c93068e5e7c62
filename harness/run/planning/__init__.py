"""Resolves a plan into the `Setup` of one run: its target, workload, cluster and faults. Start with `setup.py`."""
