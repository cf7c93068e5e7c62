"""What a run checks, announces and records before its load begins."""
