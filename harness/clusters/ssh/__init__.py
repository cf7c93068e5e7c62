"""The ssh cluster, whose nodes run on the user's own machines."""
