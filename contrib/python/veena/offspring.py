"""Track the tasks and executor calls that a shard's coroutine starts, because they outlive its cancellation.

asyncio has no hook for executors, so two methods of the loop are wrapped. Outside a shard's context, they do as before.
"""
import asyncio
import concurrent.futures
import contextvars
from collections.abc import Callable
from typing import Any

_current: contextvars.ContextVar[Offspring | None] = contextvars.ContextVar("veena_offspring", default=None)


class Offspring:
    """What one run has started, directly or through its other tasks, and has not ended yet."""

    def __init__(self) -> None:
        self.tasks: set[asyncio.Task[Any]] = set()
        self.calls: set[asyncio.Future[Any]] = set()  # Each is done once its function has returned, or cannot start.
        self._parents: dict[asyncio.Task[Any], asyncio.Task[Any] | None] = {}

    def add_task(self, task: asyncio.Task[Any], parent: asyncio.Task[Any] | None) -> None:
        self._parents[task] = parent
        task.add_done_callback(self._parents.pop)
        _keep_until_done(self.tasks, task)

    def list_orphans(self) -> set[asyncio.Task[Any]]:
        """Returns the tasks whose parent has ended. Any other may be a part of its parent's cleanup."""
        return {task for task, parent in self._parents.items() if parent not in self.tasks}

    def track(self) -> None:
        """Attributes to this run whatever the current task starts from now on."""
        loop = asyncio.get_running_loop()
        if not isinstance(getattr(loop.create_task, "__self__", None), _Hooks):
            _Hooks(loop)
        _current.set(self)

    def add_call(self, call: concurrent.futures.Future[Any]) -> None:
        ended = asyncio.wrap_future(call)
        ended.add_done_callback(lambda _: ended.cancelled() or ended.exception())  # The caller gets any error.
        _keep_until_done(self.calls, ended)


def _keep_until_done[F: asyncio.Future[Any]](futures: set[F], future: F) -> None:
    futures.add(future)
    future.add_done_callback(futures.discard)


class _Hooks:
    def __init__(self, loop: Any) -> None:
        self._create_task, self._run_in_executor = loop.create_task, loop.run_in_executor
        loop.create_task, loop.run_in_executor = self.create_task, self.run_in_executor

    def create_task(self, coro: Any, **options: Any) -> Any:
        task, context = self._create_task(coro, **options), options.get("context")
        offspring = _current.get() if context is None else context.get(_current)
        if offspring:
            offspring.add_task(task, asyncio.current_task(task.get_loop()))
        return task

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> Any:
        offspring = _current.get()
        if not offspring:
            return self._run_in_executor(executor, func, *args)
        if executor is not None:
            call = executor.submit(func, *args)
            offspring.add_call(call)
            return asyncio.wrap_future(call)
        return self._run_in_default_executor(offspring, lambda: func(*args))

    def _run_in_default_executor(self, offspring: Offspring, func: Callable[[], Any]) -> Any:
        """The loop hides that executor and its futures, so another future mirrors the call."""
        mirror: concurrent.futures.Future[None] = concurrent.futures.Future()

        def call() -> Any:
            if not mirror.set_running_or_notify_cancel():
                return None
            try:
                return func()
            finally:
                mirror.set_result(None)

        result = self._run_in_executor(None, call)
        result.add_done_callback(lambda _: mirror.cancel())  # This has no effect once the call has begun.
        offspring.add_call(mirror)
        return result
