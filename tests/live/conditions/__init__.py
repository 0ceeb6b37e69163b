"""A loopback cluster whose masters can be given network latency, slow disks and full disks, and be restored from backups."""

from .cluster import ConditionedCluster

__all__ = ["ConditionedCluster"]
