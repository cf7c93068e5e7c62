"""Keeps users' data out of the names and numbers that a run stores. cells.py has already masked the texts of rows.

origins.py     learns which words are data, from where they were seen; vocabulary.py has those that never are
numbers.py     finds the long numbers that are no amounts
stored_log.py  makes the masked copy of a log that is stored and judged
"""
