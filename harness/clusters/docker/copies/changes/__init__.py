"""Applies an override to a running copy, for `--apply`."""
