"""What users set: options, defaults, durations and URLs, and the names by which extensions are found."""
