"""Crashes one node at chosen system calls, and reads and checks its data after each crash."""
