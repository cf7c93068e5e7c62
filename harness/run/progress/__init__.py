"""Shows a run's progress, and ends its fault phase once the round of episodes is over or a violation is confirmed."""
