"""Starts a copy's containers, waits until they are ready, and explains a start that fails."""
