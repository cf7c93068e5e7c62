"""Commands that work on a cluster without a workload or verdict: `splitbrain fault`, `look`, and the probes of `doctor`."""
