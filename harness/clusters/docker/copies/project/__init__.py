"""Reads the user's Compose project into a blueprint, and decides which of its services the copy has."""
