"""Small helpers with no knowledge of runs or histories: masking, text, timeouts, child processes."""
