"""Low-level access to Linux networking: namespaces, nft, netlink, packet sockets, and probes between nodes."""
