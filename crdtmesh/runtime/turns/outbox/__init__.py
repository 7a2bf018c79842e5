"""The transactional outbox: stores a turn's durable effects with its state. `durable.calls` relays them."""
