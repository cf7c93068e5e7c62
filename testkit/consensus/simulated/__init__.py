"""Lets the real command test these servers in virtual time, with its own load, schedules and checkers. Start with `running.py`."""
