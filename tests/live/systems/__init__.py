"""Runs the manual's examples of data systems, with stand-ins for their official images, through an update, a drain and a killed host."""
