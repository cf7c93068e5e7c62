"""Clusters, where nodes run (local namespaces, Docker, ssh hosts), and the code that builds a target's programs or image.

Each cluster is found through its entry point and implements the `Cluster` protocol. It needs only two things from a target (the system
under test): the `Recipe`, which says how to build it, and the `Service`, which says how to run it on a node.
"""
