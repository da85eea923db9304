"""Authentication and authorisation with OAuth 2 bearer tokens (JWT), for REST and gRPC.

Every route, WebSocket, mount and gRPC method declares an access rule. A service with an undeclared one does not start.

**REST.** Use FastAPI's `Security`. A request without a valid token gets 401, and one without the scopes 403:

```python
@service.app.put("/hotels/{hotel_id}", dependencies=[Security(authenticate, scopes=["staff:hotels"])])
async def put_hotel(hotel_id: str, body: HotelIn) -> HotelIn: ...

@service.app.get("/trips")
async def list_trips(caller: Annotated[Caller, Security(authenticate)]) -> list[TripOut]: ...

@service.app.get("/hotels", dependencies=[Security(anonymous)])
async def list_hotels() -> list[HotelOut]: ...
```

`access_rule` makes a rule of your own authentication, and `protect` gives a mount its rule. A dependency on any other
FastAPI security scheme, such as `APIKeyHeader`, also counts as a declaration, but identifies no caller. Such a scheme
only reads the credential: your own dependency must verify it.

**gRPC.** Decorate each method, and get the caller from `current_caller`. `allow_services` can be added:

```python
class TripServicer(trips_pb2_grpc.TripServiceServicer):
    @allow_users("staff:trips")
    @allow_services
    async def GetTrip(self, request, context): ...
```

**Ownership** is the application's decision: compare `Caller.subject` with the resource's owner, and raise
`NotFoundError` if they differ. The framework ties idempotency keys, page tokens and rate limits to the caller.

**Claims** such as a tenant or an e-mail address are in `Caller.claims`. A claim that a request reads must be equal in
a retry with the same idempotency key.

**Web pages** sign their users in with `OpenIdClient`, and keep the token in a `BrowserSession`. Their access rule
passes it to `verify_token`.

**Tokens** come from an OpenID Connect provider, named by the setting `AUTH_ISSUER`. Without one, `dockyard up` creates
a development key, and `dockyard token NAME` signs tokens with it. See docs/operate/authentication.md.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
