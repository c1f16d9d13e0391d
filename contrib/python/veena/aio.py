"""Run the work of each shard as an asyncio task. The heartbeats stay in threads, so a busy loop keeps its lease."""
import asyncio
import contextlib
import inspect
from asyncio import FIRST_COMPLETED
from collections.abc import Callable, Coroutine
from typing import Any

from .deadline import now
from .offspring import Offspring
from .run import Run, Shard

POLL_S = 0.1  # for what a task that has ended has left behind
PULSE_S = 0.2  # how often a loop that turns feeds the watchdog

type AsyncWork = Callable[[Shard, Run], Coroutine[Any, Any, None]]


async def wait_despite_cancellation(future: asyncio.Future[Any], on_cancel: Callable[[], object]) -> bool:
    """Waits until the future is done. Returns whether the caller was cancelled meanwhile."""
    is_cancelled = False
    while not future.done():
        try:
            await asyncio.wait([future])
        except asyncio.CancelledError:
            is_cancelled = True
            on_cancel()
    return is_cancelled


async def _contain_exit(coroutine: Coroutine[Any, Any, Any], offspring: Offspring | None) -> Any:
    """As in a thread, sys.exit() ends only this shard's work. asyncio would stop the whole loop."""
    if offspring:
        offspring.track()
    try:
        return await coroutine
    except SystemExit as error:
        raise RuntimeError(f"the work called sys.exit({error.code!r})") from error


class Loop:
    """Runs the coroutines that a program's functions return. Its public methods block the calling thread."""

    def __init__(self) -> None:
        self.loop: asyncio.AbstractEventLoop | None = None
        self._observers: set[Callable[[float], None]] = set()
        self._pulse: asyncio.TimerHandle | None = None

    def finish_work(self, result: object, run: Run) -> None:
        if inspect.iscoroutine(result):
            self._finish(result, lambda: self._supervise(result, run))

    def finish_call(self, result: object, run: Run | None) -> Any:
        """Returns the result of a warm-up or a cleanup. The tasks that it starts may be a part of that, and go on."""
        if not inspect.iscoroutine(result):
            return result
        return self._finish(result, lambda: self._await_call(result, run))

    def _finish(self, coroutine: Coroutine[Any, Any, Any], wrap: Callable[[], Coroutine[Any, Any, Any]]) -> Any:
        if self.loop is None:
            coroutine.close()
            raise TypeError("work that returns a coroutine needs `await worker.run_async()`")
        return asyncio.run_coroutine_threadsafe(wrap(), self.loop).result()

    def _beat(self) -> None:
        """One timer serves all shards, because a timer for each would keep an idle loop busy."""
        time = now()
        for observe in self._observers:
            observe(time)
        self._pulse = asyncio.get_running_loop().call_later(PULSE_S, self._beat) if self._observers else None

    async def _await_call(self, coroutine: Coroutine[Any, Any, Any], run: Run | None) -> Any:
        task = asyncio.create_task(_contain_exit(coroutine, None))
        if run:
            _watch_stop(run).add_done_callback(lambda _: task.cancel())
        await wait_despite_cancellation(task, lambda: None)  # A loop that shuts down cancels the task too.
        return task.result()

    async def _supervise(self, coroutine: Coroutine[Any, Any, None], run: Run) -> None:
        """Returns only when the task and all that it has started have ended, because the shard is released then."""
        offspring = Offspring()
        task = asyncio.create_task(_contain_exit(coroutine, offspring))
        stopped = _watch_stop(run)
        cancelled: set[asyncio.Task[Any]] = set()  # A second cancellation would cut a task's cleanup short.
        survived: dict[asyncio.Task[Any], int] = {}  # the cancellations that each child had while the run was active

        def observe(time: float) -> None:
            nonlocal survived
            if task.done():
                return
            run._feed_by_default(time)
            if offspring.tasks and not run._stopped.is_set():
                survived = {each: each.cancelling() for each in offspring.tasks}

        self._observers.add(observe)
        task.add_done_callback(lambda _: self._observers.remove(observe))
        self._pulse = self._pulse or asyncio.get_running_loop().call_later(PULSE_S, self._beat)
        while not task.done() or offspring.tasks or offspring.calls:
            if task.done():
                # A call may wait for the run to stop. The loop no longer feeds the watchdog, which bounds the wait.
                run._on_end(run, None if task.cancelled() else task.exception())
                orphans = offspring.list_orphans() - cancelled
                due = {each for each in orphans if each.cancelling() <= survived.get(each, 0)}
            else:
                due = {task} - cancelled if stopped.done() else set()
            for each in due:
                each.cancel()
            cancelled |= due
            try:
                if task.done():
                    await asyncio.wait(offspring.tasks | offspring.calls, timeout=POLL_S)
                else:
                    await asyncio.wait({task} if stopped.done() else {task, stopped}, return_when=FIRST_COMPLETED)
            except asyncio.CancelledError:  # A loop that shuts down has cancelled every task.
                cancelled |= {task} | offspring.tasks
                run._stop()
        if not task.cancelled():
            task.result()


def _watch_stop(run: Run) -> asyncio.Future[None]:
    """Returns a future that is done once the run has to stop."""
    loop = asyncio.get_running_loop()
    stopped = loop.create_future()

    def notify() -> None:
        with contextlib.suppress(RuntimeError):  # The loop has closed.
            loop.call_soon_threadsafe(stopped.cancel)

    run._on_stop = notify
    if not run.is_active():
        notify()
    return stopped
