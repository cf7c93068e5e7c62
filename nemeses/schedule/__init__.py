"""Schedules, written by hand or generated at random: which fault affects which nodes and when, and the generator that runs them."""
