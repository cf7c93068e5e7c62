"""Tests of applications: scenarios that the user writes or that are recorded, and the verdict and report on their trials."""
