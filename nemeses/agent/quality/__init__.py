"""Degraded links (delay, loss, duplication, reordering, corruption, rate limits), using netem or a userspace forwarder."""
