"""The helper container that stays with a copy."""
