"""A canteen with services in Python, Go and TypeScript."""
