"""Carries the settings that an original keeps outside its project's files over to its copy."""
