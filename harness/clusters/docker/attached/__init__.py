"""Containers that exist before the run: selecting them, following their changes, and finding the way in."""
