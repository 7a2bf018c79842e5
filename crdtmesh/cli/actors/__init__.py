"""Commands for actors, their calls, jobs and histories."""
