"""History generators, brute-force oracles, and functions that compare a checker with its oracle."""
