"""Small systems in memory, each with a switch that breaks it, and the harness's own clients, generators and clocks around them."""
