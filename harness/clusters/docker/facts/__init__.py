"""What can be learnt about existing containers without changing them."""
