"""Confirms and completes a *witness*, the operations that show an anomaly. Start with `verify.py`."""
