"""What the clients of PostgreSQL and MariaDB share: statements, schema and TLS negotiation."""
