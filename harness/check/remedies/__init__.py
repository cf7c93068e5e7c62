"""Selects the settings and repairs that would cure a finding."""
