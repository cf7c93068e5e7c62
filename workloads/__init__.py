"""Workloads. Each defines the operations to generate, the capability that they need, the final phase, and the checkers to run."""
