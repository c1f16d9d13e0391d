"""Serve the shards of a stateless veena topic with `Worker`, and find the shard of a key with `Routes`."""
from .client import Client, Error
from .routes import Route, Routes, shard_of
from .shards import Run, Shard, Work
from .worker import Worker

__all__ = ["Client", "Error", "Route", "Routes", "Run", "Shard", "Work", "Worker", "shard_of"]
