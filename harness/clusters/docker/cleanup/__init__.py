"""What a run leaves behind: finding it, removing it, and reporting what stays changed."""
