"""Partitions between a run's clients and its nodes, made by a TCP relay that can drop their packets like a broken link."""
