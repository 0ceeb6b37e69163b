"""Benchmarks of services beside batch. The hosts, with their daemons, have the last core, and the clients the first.

`COLOCATION_SCALE` multiplies all durations, to try the harness quickly.
"""
