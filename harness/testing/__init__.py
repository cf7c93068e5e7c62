"""Integration with a project's own test suite: the Python functions `run` and `check`, and fixtures for pytest."""
