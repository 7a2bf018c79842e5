"""Workloads of workflows, topics and jobs: actors that call other actors, and subscribers to their broadcasts.

Read `actors` and `checks` first for workflows, and `job_history` and `job_checks` for jobs.
"""
