"""The ledger of a database on a busy machine."""

from data_loss.ledger import Ledger

# The limit for every recovery and command. The soak checks results, not speed.
RECOVERY_SECONDS = 600


class SoakLedger(Ledger):
    def await_commits(self, timeout: float = RECOVERY_SECONDS) -> None:
        super().await_commits(timeout)
