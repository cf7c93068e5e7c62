"""The faults that only a copy can have: recreating, moving and tracing its containers, and `down` and `up`."""
