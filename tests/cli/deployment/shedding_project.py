"""A project with one service whose routes shed load in every possible way, and requests to those routes."""

from pathlib import Path

from tests.repository.deploy.varied_project import create_deployment, write_system

SYSTEM = """
sources = ["services"]

[services.depot]
deploy = {max_body_kib = 64}

[services.unwritten]
"""
SERVICE = """
from fastapi import APIRouter, Depends, FastAPI

from dockyard import Service
from dockyard.auth import protect
from dockyard.resilience import admit

print("a service may print", end="")
service = Service("depot")
app = service.app
SHEDS = [Depends(admit)]


def handle(): ...
def admit_indirectly(_=Depends(admit)): ...


app.state.refuse_early = {"POST /early"}
app.post("/early")(handle)

app.post("/orders", dependencies=SHEDS)(handle)
app.get("/orders")(handle)
app.post("/orders/{id}:cancel")(handle)
app.post("/orders/special")(handle)
app.post("/orders/{id}", dependencies=[Depends(admit_indirectly)])(handle)
app.post("/orders/unreachable")(handle)

router = APIRouter()
router.get("/numbers/{number:int}")(handle)
router.put("/pairs/{first:uuid}/{second:uuid}")(handle)
router.put("/café/{name:path}")(handle)
app.include_router(router, prefix="/v1.0", dependencies=SHEDS)

shedding_app = FastAPI(dependencies=SHEDS)
shedding_app.post("/jobs")(handle)
app.mount("/tenants/{tenant}", shedding_app)
app.mount("/protected", protect(FastAPI(), *SHEDS))
app.mount("/plain", FastAPI())
app.post("/plain/unreachable", dependencies=SHEDS)(handle)
app.host("{tenant}.example", shedding_app)
"""
UUID = "123e4567-e89b-12d3-a456-426614174000"

# Each request has a method, a host and a path.
SHEDDING_REQUESTS = (
    ("POST", "localhost", "/early"),
    ("POST", "localhost", "/orders"),
    ("POST", "localhost", "/orders?source=app"),
    ("POST", "localhost", "/orders/7"),
    ("POST", "localhost", "/orders/unreachable"),
    ("GET", "localhost", "/v1.0/numbers/7"),
    ("HEAD", "localhost", "/v1.0/numbers/7"),
    ("PUT", "localhost", f"/v1.0/pairs/{UUID}/{UUID}"),
    ("PUT", "localhost", "/v1.0/caf%C3%A9/a/b"),
    ("POST", "localhost", "/tenants/ada/jobs"),
    # The dependencies of an application apply to its documentation too.
    ("GET", "localhost", "/tenants/ada/docs"),
    ("DELETE", "localhost", "/protected/anything"),
    ("POST", "ada.example:8201", "/jobs"),
)
OTHER_REQUESTS = (
    ("GET", "localhost", "/orders"),
    ("GET", "localhost", "/orders/7"),
    ("POST", "localhost", "/orders/7:cancel"),
    ("POST", "localhost", "/orders/7%3acancel"),
    ("POST", "localhost", "/orders/7/cancel"),
    ("POST", "localhost", "/orders/special"),
    ("GET", "localhost", "/v1.0/numbers/seven"),
    ("GET", "localhost", "/v1x0/numbers/7"),
    ("GET", "localhost", "/tenants/ada/unknown"),
    ("GET", "localhost", "/plain/docs"),
    ("POST", "localhost", "/plain/unreachable"),
    ("POST", "localhost", "/jobs"),
)


def generate_gateway(directory: Path, source: str = SERVICE) -> Path:
    """Write the project and its deployment files, and return the path of the gateway's configuration."""
    system = write_system(directory, SYSTEM)
    (directory / "services/depot.py").write_text(source, encoding="utf-8")
    create_deployment(system)

    return directory / "deploy/gateway/envoy.yaml"
