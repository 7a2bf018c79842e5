"""The host as a process: its watchdogs, its children, and its reports to a supervisor. Nothing here runs a turn."""
