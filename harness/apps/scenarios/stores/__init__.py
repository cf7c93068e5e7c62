"""Reads what changes in an application's databases, without changing them."""
