"""The interfaces that authors of targets, workloads, faults and clusters implement."""
