"""Resource limits on a node's processes: CPU, memory, file descriptors and priorities. Control groups are used where they are writable."""
