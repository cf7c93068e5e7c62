"""The addresses of containers, the ways by which clients reach them, and the firewall of a copy."""
