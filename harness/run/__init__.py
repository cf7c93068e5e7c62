"""Executes a plan: brings the cluster up, drives clients and faults, and records the history.

Start with `orchestrator.py` for the phases of a run, `load/driver.py` for the load, and `workers/interpreter.py` for the loop that
dispatches operations. The steps before and after a run are in `experiments/single_run.py`.
"""
