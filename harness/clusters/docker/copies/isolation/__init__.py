"""Rewrites the blueprint, and confines what it starts, so that a copy shares nothing with its original."""
