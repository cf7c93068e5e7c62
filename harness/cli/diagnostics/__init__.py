"""The work behind the commands that use a cluster without a workload or verdict: `look`, `fault` and `doctor`."""
