"""Reads large histories directly into NumPy arrays, with compiled kernels."""
