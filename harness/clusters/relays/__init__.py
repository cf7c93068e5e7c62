"""What all TCP relays share: blocking, delaying and resetting links, and identifying a caller."""
