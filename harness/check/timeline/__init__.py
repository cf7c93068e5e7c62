"""What happened to the nodes during a run, and when: faults, primaries and failovers."""
