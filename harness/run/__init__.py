"""Executes a plan. Start with `single_run.py` for the overall steps and `orchestrator.py` for the phases of a run."""
