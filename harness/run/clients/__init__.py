"""Decides where and when the load's clients send their requests, and which extra reads go with them."""
