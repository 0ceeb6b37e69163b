"""Runs the same containers under a Docker daemon and as DOCKER tasks, and compares their output."""
