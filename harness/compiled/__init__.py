"""Kernels: loops over large histories that numba compiles once, and that are then loaded from a cache without numba.

Start with kernels.py, which explains how a call works.
"""
