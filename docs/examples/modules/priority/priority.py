#!/usr/bin/env python3
"""A strict-priority allocator: a role is offered only the resources that all higher roles decline or cannot use.

The parameters map roles to integer priorities. A role inherits its closest ancestor's priority, and the default is 0.
Among equal priorities, the framework with the lowest dominant share comes first. Running tasks are never preempted.
"""

import sys
from dataclasses import dataclass
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from mesolith_module import Fields, Message, parameters, serve


@dataclass(frozen=True)
class Client:
    """A framework that wants offers for a role."""

    framework_id: str
    name: str
    role: str
    priority: int
    allocated: dict[str, float]
    reconnecting: bool


class PriorityAllocator:
    def __init__(self, priorities: dict[str, int]) -> None:
        self.priorities = priorities
        self.clients: dict[str, list[Client]] = {}
        self.total: dict[str, float] = {}

    def allocate(self, request: Message) -> Fields:
        """Ranks the frameworks. The master skips those that filters, quota or reservations rule out."""
        self.update(request)
        ranking = self.ranking()
        # After a master failover, a lower role must not win by reconnecting first.
        awaited = next((client for client in ranking if client.reconnecting), None)
        recipients = [
            {"framework_id": client.framework_id, "role": client.role}
            for client in ranking
            if awaited is None or client.priority >= awaited.priority
        ]
        return {"proposals": [{"agent_ids": request.candidates, "recipients": recipients}]}

    def explain(self, request: Message) -> Fields:
        ranking = self.ranking()
        reasons = []
        for client in self.clients.get(request.framework_id, []):
            first, place = ranking[0], ranking.index(client) + 1
            text = f"priority {client.priority}, place {place} of {len(ranking)}"
            if place > 1:
                text += f", behind '{first.name}' with priority {first.priority}"
            reasons.append({"role": client.role, "text": text})
        return {"reasons": reasons}

    def update(self, request: Message) -> None:
        """Applies the changes since the last request. This policy does not depend on the agents."""
        if request.reset:
            self.clients.clear()
        for framework_id in request.removed_frameworks:
            self.clients.pop(framework_id, None)
        for framework in request.frameworks:
            self.clients[framework.id] = [
                Client(framework.id, framework.info.name, it.role, self.priority(it.role), dict(it.allocated), framework.reconnecting)
                for it in framework.roles
                if not it.suppressed and (framework.connected or framework.reconnecting)
            ]
        self.total = dict(request.total)

    def ranking(self) -> list[Client]:
        clients = (client for roles in self.clients.values() for client in roles)
        return sorted(clients, key=lambda client: (-client.priority, self.dominant_share(client)))

    def priority(self, role: str) -> int:
        while role and role not in self.priorities:
            role = role.rpartition("/")[0]
        return self.priorities.get(role, 0)

    def dominant_share(self, client: Client) -> float:
        return max((amount / self.total[name] for name, amount in client.allocated.items() if self.total.get(name)), default=0.0)


if __name__ == "__main__":
    allocator = PriorityAllocator({role: int(priority) for role, priority in parameters().items()})
    serve({"Allocator/Allocate": allocator.allocate, "Allocator/Explain": allocator.explain})
