"""Recognizes a run as a known finding about a real system."""
