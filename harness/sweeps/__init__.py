"""Sweeps of crash points: crashing a node between its system calls, confirming the findings, and the verdict and report on them."""
