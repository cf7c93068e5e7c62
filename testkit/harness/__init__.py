"""Docker and ssh clusters, stored runs, and the commands of documentation pages."""
