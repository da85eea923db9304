"""The benchmark's event, and one topic for each handler."""

from pydantic import BaseModel

from dockyard import Topic

KEY_COUNT = 100


class Numbered(BaseModel):
    """An event whose key is its number modulo `KEY_COUNT`."""

    number: int


TOPICS = {
    name: Topic(name, events=[Numbered], publishers=["publisher"], subscribers=["subscriber"])
    for name in ("slow", "fast", "batch")
}
