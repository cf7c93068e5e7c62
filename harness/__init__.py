"""The harness: everything from a plan to its report, and the protocols for targets, workloads, faults and checkers.

It does not import any of these; they are found by name (`harness.core.registry`).
"""
