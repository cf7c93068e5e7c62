"""Builds report.html: a self-contained page with a run's verdict, its timeline and each anomaly."""
