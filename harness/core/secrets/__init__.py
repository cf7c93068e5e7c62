"""Finds secrets, and masks them in whatever is stored or printed."""
