"""Durable messages as a source of the delivery core: backlogs, their limits, and the order of delivery."""
