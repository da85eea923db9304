"""Building blocks for REST APIs: strict bodies, idempotency keys, pagination and documented errors.

`service.app` is a plain FastAPI application, and none of this is required. It already has health checks, metrics,
tracing, request size limits, `/docs`, and problem details (RFC 9457) for every `DockyardError`. Example::

    class TripIn(RequestBody):
        hotel_id: Annotated[str, identifier(64)]

    @service.app.post("/trips")
    async def create_trip(body: TripIn, key: IdempotencyKey) -> TripOut: ...

    @service.app.get("/trips")
    async def list_trips(page_token: PageToken = "", page_size: int = 0) -> TripPage:
        trips = await read_trips(after=decode_page_token(page_token, "trips"), limit=resolve_page_size(page_size))
        return TripPage(trips=trips, next_page_token=encode_page_token(trips[-1].id if trips else "", "trips"))

    document_error("no-rooms", "The hotel has no free room on these dates.", RejectedError)

Routes on `service.app` parse JSON strictly. To get the same on a router, use `APIRouter(route_class=StrictJsonRoute)`.
Rate limits and the HTTP client are in `dockyard.resilience`.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
