"""Network faults that block traffic: blocked links ("cuts"), flapping links, connection resets, and failing name resolution."""
