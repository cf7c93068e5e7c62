"""Executes a plan. Start with `life.py` for the overall steps and `conduct.py` for the phases of a run."""
