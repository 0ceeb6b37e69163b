"""The library's exceptions."""


class Error(Exception):
    """A failure that no retry resolves."""


class ResponseError(Error):
    """A master has responded with an error status."""

    def __init__(self, status: int, text: str, framework_id: str | None = None) -> None:
        super().__init__(f"{text.strip()} (HTTP {status})")
        self.status = status
        # The framework that another scheduler has.
        self.framework_id = framework_id

    @property
    def is_overload(self) -> bool:
        """Returns whether the master is busy, or has no leader."""
        return self.status == 429 or self.status >= 500
