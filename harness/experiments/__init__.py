"""Experiments that consist of many runs: the pattern matrix, known findings, shrinking, spec replays and failover measurement."""
