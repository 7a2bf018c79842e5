"""What a handler can see and do in a turn. Read `context` first."""
