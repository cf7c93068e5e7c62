"""Histories: reading them from files of any format, writing them during runs, and presenting them to checkers as ops or arrays."""

own_process = False  # True if this process exits after the one command that reads a history (see mmap_reader.py)
