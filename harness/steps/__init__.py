"""Steps that are written as text, such as an HTTP request. Scenarios and system files share their syntax, bodies and answers."""
