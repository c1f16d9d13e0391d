"""Warm a shard up before it starts, and clean up a result that no start uses."""
import logging
import math
import threading
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from .deadline import now
from .run import Json, Run, Shard

log = logging.getLogger("veena")

type Warm = Callable[[Shard, Run], Any]
type Discard = Callable[[Shard, Any], object]


@dataclass(frozen=True)
class Warmer:
    warm: Warm
    discard: Discard
    timeout_s: float


def _subject_of(item: Json) -> tuple[object, ...]:
    return item["topic_id"], item["count"], item["labels"]


class Warmup:
    """One call of the warm-up function, for an item of a response's `warmups` or `shards`.

    Its thread keeps the result until `end` decides who gets it. The lock of the shards guards the attributes.
    """

    def __init__(self, warmer: Warmer, item: Json, previous: Warmup | None,
                 on_return: Callable[[Warmup, BaseException | None], None]) -> None:
        self.item = item  # as the last response listed it
        self.due_at = now() + warmer.timeout_s
        self.is_ready = False
        self.failure = ""  # of a move's warm-up, which is kept for its report
        self.result: Any = None
        self.run = Run(item["count"], math.inf, lambda run, port: None)
        self.run.labels = dict(item["labels"])
        self.has_ended = threading.Event()  # The functions of this and every earlier warm-up have returned.
        self._is_taken = False
        self._is_decided = threading.Event()
        name = f"{item['topic']}/{item['partition']}"
        arguments = name, warmer, previous and previous.has_ended, on_return
        # A function that hangs must not keep the process from exiting.
        threading.Thread(target=self._call, args=arguments, name=name, daemon=True).start()

    @property
    def is_for_move(self) -> bool:
        return "token" not in self.item

    def fits(self, item: Json) -> bool:
        """Whether it serves this move, or the start of this owned shard."""
        if _subject_of(item) != _subject_of(self.item):
            return False
        if "token" in item:
            return not self.failure
        return self.is_for_move and bool(item["move_id"] == self.item["move_id"])

    def end(self, is_taken: bool) -> None:
        """Passes the result to a call, or has it discarded whenever it arrives."""
        self._is_taken = is_taken
        self.run._stop()
        self._is_decided.set()

    def _call(self, name: str, warmer: Warmer, previous: threading.Event | None,
              on_return: Callable[[Warmup, BaseException | None], None]) -> None:
        shard = Shard(self.item["topic"], self.item["partition"], 0)
        try:
            if previous:
                previous.wait()  # Its cleanup could otherwise remove what this one loads.
            if not self.run.is_active():
                return
            try:
                self.result = warmer.warm(shard, self.run)
            except BaseException as error:
                on_return(self, error)
                return
            on_return(self, None)
            self._is_decided.wait()
            if not self._is_taken:
                warmer.discard(shard, self.result)
        except BaseException:
            log.exception("%s: cannot discard the result of its warm-up", name)
        finally:
            self.result = None
            self.has_ended.set()
