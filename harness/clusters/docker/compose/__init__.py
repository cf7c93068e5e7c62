"""Docker Compose: running it, and reading the files that it resolves."""
