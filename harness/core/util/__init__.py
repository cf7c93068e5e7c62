"""Small helpers: text, time limits, memory, child processes and calls to users' code."""
