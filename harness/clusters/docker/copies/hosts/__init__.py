"""Reads what a project says about its hosts, and makes a Swarm stack runnable on one Engine."""
