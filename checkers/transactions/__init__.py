"""Code shared by the transaction checkers: parsing transactions from a history, and searching for dependency cycles among them."""
