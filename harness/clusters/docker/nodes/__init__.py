"""A run's containers: creating, starting, killing and watching them, and collecting their logs."""
