"""Clusters, where nodes run (local namespaces, Docker, ssh hosts), and the code that turns a target's recipe into programs or an image.

Each cluster is found through its entry point and implements the `Cluster` protocol. Of a target it needs only the `Recipe` and `Service`.
"""
