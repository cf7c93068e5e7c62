"""Ends a run: heals the faults, waits for nodes, clients and replicas, and does the final reads."""
