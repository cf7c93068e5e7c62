"""Fault backends: how faults are injected, verified and undone on each kind of cluster."""
