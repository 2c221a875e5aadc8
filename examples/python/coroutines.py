"""Layers, paths and views with asyncio. The optional argument is the address of a store, as in quickstart.py."""

import asyncio
import sys

import cfgstore

ADDRESS = sys.argv[1] if len(sys.argv) > 1 else ""


async def grow_pool(config: cfgstore.Client) -> None:
    async with await config.aio.lock("pool", wait=30):
        await config.aio.set("database.pool", config.get_int("database.pool") + 1, comment="more workers")


async def main() -> None:
    async with cfgstore.open(ADDRESS, prefix="/coroutines/") as root:
        defaults = root.transaction().put("base/database", {"host": "db1", "pool": 5})
        await defaults.put("prod/database", {"host": "db2"}).aio.commit()

        async with cfgstore.open(ADDRESS, layers=["/coroutines/prod/", "/coroutines/base/"], merge=True) as config:
            async with await config.aio.watch("database") as changes, await config.aio.view() as before:
                await asyncio.gather(*(grow_pool(config) for _ in range(3)))
                async for change in changes:
                    print("pool size", change.value["pool"])
                    if change.value["pool"] == 8:
                        break
                print("the view still has", before["database.pool"])


asyncio.run(main())
