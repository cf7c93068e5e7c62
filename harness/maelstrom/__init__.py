"""The simulated network for Maelstrom nodes, which have no sockets: the harness relays their JSON lines from stdout to stdin."""
