"""A collaborative editor in the browser that works across nodes, with an automated author written in Python."""
