"""Twins: small in-memory systems, each with a switch that breaks it, run with the harness's real workers and generators."""
