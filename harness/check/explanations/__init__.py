"""Adds circumstances, evidence and notes to the results of the checkers."""
