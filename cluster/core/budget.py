"""A token bucket, which limits what one confined site can use up (R21)."""


class Budget:
    """Gains `per_ms` units each millisecond, up to `burst`. Callers subtract from `left`, which can become a debt."""

    def __init__(self, burst: float, per_ms: float) -> None:
        self.left = self._burst = burst
        self._per_ms = per_ms
        self._filled_ms: float | None = None

    def wait_ms(self, now_ms: float) -> float:
        """Add what the time has earned, and return how long the debt will last."""
        if self._filled_ms is not None:
            self.left = min(self._burst, self.left + (now_ms - self._filled_ms) * self._per_ms)
        self._filled_ms = now_ms
        return max(0.0, -self.left / self._per_ms)

    def take(self, now_ms: float) -> bool:
        """Subtract one unit, or return False if there is a debt."""
        if self.wait_ms(now_ms):
            return False
        self.left -= 1
        return True
