"""Faults (one module each), the schedules that decide when they are injected, and the fault agent that runs beside the nodes.

Each fault implements the `Fault` protocol. In its methods, `plane` is the cluster's fault backend, `token` the id of this injection,
`targets` the selected nodes, and `view` what the fault may know about the run. A fault's module docstring has these headings:

    Breaks        what in a system the fault tends to break
    Kinds         its variants and parameters
    Mechanism     how it is injected
    Proof         how the injection is verified; "Exercised" says when it counts as having affected the system's own work
    Undone by     what ends it; a "lease" is a timeout after which the effect expires unless the agent renews it
    Cannot reach  what it does not affect
"""
