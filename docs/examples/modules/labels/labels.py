#!/usr/bin/env python3
"""A master hook that labels each task for accounting, with its framework, its host and the module's parameters."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from mesolith_module import Fields, Message, parameters, serve

FIXED = parameters()


def label(request: Message) -> Fields:
    added = {"framework": request.framework.name, "host": request.agent.hostname, **FIXED}
    kept = [existing for existing in request.task.labels.labels if existing.key not in added]
    return {"labels": {"labels": kept + [{"key": key, "value": value} for key, value in added.items()]}}


if __name__ == "__main__":
    serve({"Hook/MasterLaunchTask": label})
