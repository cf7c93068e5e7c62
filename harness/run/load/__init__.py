"""Drives a run's load and faults, from the first operation to the last final read.

`driver.py` takes the run through its phases. `assembly.py` makes the parts, and `observers.py` says in which order they see the ops and
what runs beside the load. Only these three know all parts; each other module is one part, which gets just those that it uses.
"""
