"""The Docker Engine itself: the connection, images, helper containers and volumes, and commands and files in a container."""
