"""Describes what a run's final reads found, in the same way for every workload."""
