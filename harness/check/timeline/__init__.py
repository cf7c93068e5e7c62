"""What happened to the nodes during a run, and when: faults, roles and node states. `timeline.py` brings them together."""
