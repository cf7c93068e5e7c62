"""Decisions that several layers must make alike, such as which node is primary, ready or at risk."""
