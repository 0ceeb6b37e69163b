"""Proves the rule for the planned stops of a member set."""
