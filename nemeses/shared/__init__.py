"""Code shared by several faults: turning evidence into outcomes, pairs of nodes, resource limits, file damage and rolling restarts."""
