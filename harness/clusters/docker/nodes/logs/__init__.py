"""Collects what containers print, and what the servers of a copy log to files."""
