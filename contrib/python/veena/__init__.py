"""Serve the shards of a stateless veena topic with `Worker`, and find the shard of a key with `Routes`."""
from .aio import AsyncWork
from .client import Client, Error
from .load import Load
from .routes import Route, Routes, shard_of
from .run import Run, Shard, Work
from .warmup import Discard, Warm
from .worker import Worker

__all__ = ["AsyncWork", "Client", "Discard", "Error", "Load", "Route", "Routes", "Run", "Shard", "Warm", "Work",
           "Worker", "shard_of"]
