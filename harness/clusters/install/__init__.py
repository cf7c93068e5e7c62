"""Gives nodes that a run creates their programs, versions, volumes and passwords, and runs commands on them."""
