"""Turns the fixes of a run into a Compose override."""
