"""A script that writes a record with a header name that is not UTF-8. It needs `AIOKAFKA_NO_EXTENSIONS=1`."""

import asyncio
import sys
from typing import Any

from aiokafka import AIOKafkaProducer


class Latin1Name(str):
    __slots__ = ()

    def encode(self, *_: Any, **__: Any) -> bytes:
        return super().encode("latin-1")


async def write(address: str, topic: str) -> None:
    async with AIOKafkaProducer(bootstrap_servers=address) as producer:
        await producer.send_and_wait(
            topic, b'{"number": 0}', b"key-0", headers=[(Latin1Name("ÿ"), b"a")]
        )


if __name__ == "__main__":
    asyncio.run(write(*sys.argv[1:]))
