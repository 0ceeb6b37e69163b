"""Each scenario is a function of the testbed."""
