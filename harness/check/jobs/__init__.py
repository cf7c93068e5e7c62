"""Loads a *case*, which is a history with its checkers, and runs each checker within its budget. Start with `case.py`."""
