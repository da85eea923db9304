"""Rate limiting: each customer has a quota, which all replicas share. A request over it gets 429 and `Retry-After`."""

from typing import Annotated

from fastapi import Depends, Response, Security

from dockyard import Caller, Service, authenticate, rate_limit

Customer = Annotated[Caller, Security(authenticate)]

service = Service("order")


# A customer may send 5 requests at once, and then one every 12 seconds. Routes with the same policy share the quota.
@service.app.post("/orders", status_code=202, dependencies=[Depends(rate_limit("5/m"))])
async def place_order(caller: Customer) -> dict[str, str]:
    return {"customer": caller.subject}


# If the quota depends on the caller, choose it in the route. Use the token for that, never a header that a client sets.
@service.app.get("/stock")
async def get_stock(caller: Customer, response: Response) -> dict[str, int]:
    policy = "100/m" if caller.has_scope("wholesale") else "10/m"
    async with service.rate_limited(policy, key=caller.id) as headers:
        stock = {"lamp": 3}  # The work to protect goes inside the block.
    response.headers.update(headers)  # The remaining quota. `rate_limit` adds these headers itself.
    return stock
