"""What the tests of upgrades record from a release, and run on it."""
