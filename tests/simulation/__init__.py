"""The real command on the simulated cluster (testkit/simulation), held against what really happened."""
