"""Runs the scheduler of a Mesolith framework. The manual's page is docs/reference/frameworks/python.md."""

from .cluster import Cluster
from .errors import Error
from .framework import Drain, Framework
from .offers import Offer
from .tasks import State, Status, Task

__all__ = ["Cluster", "Drain", "Error", "Framework", "Offer", "State", "Status", "Task"]
