"""Checks a stored run or a file: loads the case, runs the checkers within their budget, combines their verdicts, shrinks the history."""
