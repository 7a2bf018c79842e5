"""The stream `ActorHost.Connect`, and what hosts have declared on it. Turns and their results travel on that stream."""
