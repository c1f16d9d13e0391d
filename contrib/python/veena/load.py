"""Load reports; see docs/reference/load.md."""
import re
from collections.abc import Callable, Iterator, Mapping

from .run import Json, Shard
from .shards import log

ITEMS_MAX = 1000  # per request
NUMBERS_MAX, VALUE_MAX = 16, 1e19
NAME = re.compile(r"(?!age_s$)[a-z][a-z0-9_]{0,31}")

type Load = Callable[[Shard], Mapping[str, float]]


def _measure(load: Load, shard: Shard) -> dict[str, float]:
    """Returns no numbers if the program's function fails. veena would reject the whole report for one bad number."""
    try:
        stats = {name: float(value) for name, value in load(shard).items()}
        if len(stats) > NUMBERS_MAX:
            raise ValueError(f"a shard can report at most {NUMBERS_MAX} numbers")
        for name, value in stats.items():
            if not NAME.fullmatch(name) or not 0 <= value <= VALUE_MAX:
                raise ValueError(f"cannot report {name!r}: {value}; use a name like jobs_per_s, and a number from 0")
        return stats
    except Exception:
        log.exception("%s/%d: cannot measure the load", shard.topic, shard.number)
        return {}


def list_requests(load: Load, grants: list[Json]) -> Iterator[Json]:
    """Yields the bodies of one report. The balancer waits for the worker's sums, so they go with the last one."""
    sums: dict[str, float] = {}
    items: list[Json] = []
    for grant in grants:
        if len(items) == ITEMS_MAX:
            yield {"partitions": items}
            items = []
        stats = _measure(load, Shard(grant["topic"], grant["partition"], grant["token"]))
        items.append({**{field: grant[field] for field in ("topic", "topic_id", "partition")}, "stats": stats})
        for name, value in stats.items():
            sums[name] = sums.get(name, 0) + value
    yield {"partitions": items, "stats": sums}
