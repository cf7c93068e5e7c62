"""Observes the nodes and this machine while a run is in progress, and records what it sees as events."""
