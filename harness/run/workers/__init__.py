"""Executes operations: the interpreter takes them from a generator, and gives each to the worker of its thread."""
