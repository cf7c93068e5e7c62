"""Holds threads of a node just before it crashes, so that a window of a millisecond stays open until the crash."""
