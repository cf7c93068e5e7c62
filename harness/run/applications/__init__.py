"""Runs whose load goes through an application, while the faults hit the database behind it. Start with `application.py`."""
