"""Faults (one module each), the schedules that decide when they are injected, and the fault agent that runs beside the nodes."""
