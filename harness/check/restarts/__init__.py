"""Judges what Docker itself would have started again, and what only Splitbrain has."""
