"""The `dockyard call` command. Like grpcurl, it finds gRPC methods through server reflection."""

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Annotated, Any

import grpc
import typer
lazy from google.protobuf import json_format
lazy from google.protobuf.descriptor import MethodDescriptor
lazy from google.protobuf.descriptor_pool import DescriptorPool
lazy from google.protobuf.message import Message
lazy from google.protobuf.message_factory import GetMessageClass
lazy from google.rpc import error_details_pb2, status_pb2
lazy from grpc_reflection.v1alpha.proto_reflection_descriptor_database import (
    ProtoReflectionDescriptorDatabase,
)
lazy from grpc_reflection.v1alpha.reflection_pb2_grpc import ServerReflectionStub

from dockyard.errors import DockyardError, InvalidRequestError, NotFoundError, UnavailableError
from dockyard_cli.escaping import escape_unprintable, escape_unprintable_json
from dockyard_cli.options_and_output import HomeOption, JsonOption, print_line, print_result
from dockyard_cli.user_input import parse_name, split_commas, trim
lazy from dockyard.network.sockets import channel_credentials
lazy from dockyard.network.urls import GRPC_NO_PROXY
lazy from dockyard_cli.api_client import (
    TOKEN_ERROR_CODES,
    ScopesOption,
    auth_headers_at,
    find_platform,
    find_platform_at,
)
lazy from dockyard_cli.credentials import (
    TOKEN_ENV,
    describe_token_problem,
    environment_token,
    load_client_certificates,
)

CALL_TIMEOUT_SECONDS = 65.0
CONNECT_TIMEOUT_SECONDS = 5.0
STATUS_DETAILS_KEY = "grpc-status-details-bin"


def register(app: typer.Typer) -> None:
    app.command()(call)


def call(
    home: HomeOption,
    address: Annotated[
        str, typer.Argument(help="Name of a service, or a server address such as 127.0.0.1:9201.")
    ],
    method: Annotated[
        str, typer.Argument(help="Method as package.Service/Method. Omit it to list all methods.")
    ] = "",
    request: Annotated[str, typer.Argument(help="Request message as JSON.")] = "{}",
    user: Annotated[
        str,
        typer.Option(
            "--as", metavar="NAME", help="The user to call as. Defaults to your login name."
        ),
    ] = "",
    scopes: ScopesOption = None,
    as_json: JsonOption = False,
) -> None:
    """Call a gRPC method with a JSON request.

    Uses server reflection to discover the message types, and prints the response as JSON. Sends the token in
    DOCKYARD_TOKEN if that is set. Otherwise a service of the platform in --home gets a development token.
    """
    address = trim(address)
    if address.isidentifier():
        address = _find_address(home, parse_name(address))
    headers = _choose_headers(home, address, user, split_commas(scopes or ()))

    certificates = load_client_certificates()
    if certificates:
        channel = grpc.secure_channel(address, channel_credentials(certificates), [GRPC_NO_PROXY])
    else:
        channel = grpc.insecure_channel(address, [GRPC_NO_PROXY])

    with channel:
        client = ReflectionClient(channel, address, tuple(headers.items()))
        if method:
            result = client.call(trim(method), trim(request))
            text = json.dumps(result, indent=2, ensure_ascii=False)
            lines = [escape_unprintable_json(line) for line in text.split("\n")]
        else:
            result = {"methods": list(client.list_methods())}
            lines = [escape_unprintable(name) for name in result["methods"]]

    if as_json:
        print_result(result, as_json, str)
    else:
        # A terminal would wrap the output of `print_result`, and JSON allows no line break in a string.
        print_line("\n".join(lines))


def _find_address(home: Path, service: str) -> str:
    platform = find_platform(home)
    addresses = {name: item for name, item in platform.addresses.items() if item.grpc_port}
    if service not in addresses:
        raise typer.BadParameter(f"{service} is not HOST:PORT or one of {', '.join(addresses)}")
    return addresses[service].grpc_address


def _choose_headers(home: Path, address: str, user: str, scopes: Sequence[str]) -> dict[str, str]:
    """Return the `authorization` header for an address, or no header to call it without a token."""
    if not (user or scopes):
        return auth_headers_at(home, address, "")

    if environment_token():
        raise typer.BadParameter(
            f"--as and --scope cannot change the token in {TOKEN_ENV}: unset it"
        )

    platform = find_platform_at(home, address)
    if platform is None:
        raise typer.BadParameter(
            f"{address} is not a service of the platform in {home}, so it gets no development token: "
            f"check --home, or set {TOKEN_ENV} instead of --as and --scope"
        )
    return platform.auth_headers(user, *scopes)


class GrpcCallError(DockyardError):
    """Exception for an error status from a gRPC server. `status` is a dictionary of its code, message and details."""

    def __init__(self, status: Mapping[str, Any]) -> None:
        details = {"details": json.dumps(status["details"])} if "details" in status else {}
        super().__init__(str(status["message"]), code=str(status["code"]), details=details)
        self.status = status

    def __str__(self) -> str:
        text = " ".join((f"{self.code}: {self.message}", *self.details.values()))
        reasons = {detail.get("reason") for detail in self.status.get("details", ())}
        if reasons.isdisjoint(TOKEN_ERROR_CODES):
            return text
        return f"{text}; {describe_token_problem()}"


class _StreamMetadata(grpc.StreamStreamClientInterceptor):
    """An interceptor that adds metadata to the reflection calls, for which grpcio's client has no argument."""

    def __init__(self, metadata: Sequence[tuple[str, str]]) -> None:
        self._metadata = metadata

    def intercept_stream_stream(
        self, continuation: Any, client_call_details: Any, request_iterator: Any
    ) -> Any:
        kept = ("method", "timeout", "credentials", "wait_for_ready", "compression")
        details = {name: getattr(client_call_details, name) for name in kept}
        return continuation(SimpleNamespace(**details, metadata=self._metadata), request_iterator)


class ReflectionClient:
    """A client that lists and calls the methods of one gRPC server, using server reflection.

    Every call sends `metadata`. Its methods raise `UnavailableError` if the server is unreachable.
    """

    def __init__(
        self, channel: grpc.Channel, address: str, metadata: Sequence[tuple[str, str]] = ()
    ) -> None:
        self._channel = grpc.intercept_channel(channel, _StreamMetadata(metadata))
        self._metadata = metadata
        self._address = address
        self._database = ProtoReflectionDescriptorDatabase(self._channel)
        self._pool = DescriptorPool(self._database)

    def list_methods(self) -> Iterator[str]:
        """Yield the name of every gRPC method on the server, as `package.Service/Method`."""
        self._connect()
        for service in sorted(self._database.get_services()):
            for method in self._pool.FindServiceByName(service).methods_by_name:
                yield f"{service}/{method}"

    def call(self, name: str, request: str) -> dict[str, Any]:
        """Call a unary gRPC method with a JSON request, and return the response as a dictionary.

        Raises:
            InvalidRequestError: If the JSON does not match the method's request type, or the method streams.
            NotFoundError: If the server has no such method.
            GrpcCallError: If the server returns an error.
        """
        self._connect()
        method = self._find_method(name)
        if method.client_streaming or method.server_streaming:
            raise InvalidRequestError(
                f"{name} is a streaming method: call it with a client such as grpcurl"
            )

        message = GetMessageClass(method.input_type)()
        try:
            json_format.Parse(request, message)
        except json_format.ParseError as error:
            reason = " ".join(str(error).split())
            raise InvalidRequestError(f"{method.input_type.full_name}: {reason}") from error

        invoke: Callable[..., Message] = self._channel.unary_unary(
            f"/{method.containing_service.full_name}/{method.name}",
            request_serializer=lambda item: item.SerializeToString(),
            response_deserializer=GetMessageClass(method.output_type).FromString,
        )
        try:
            response = invoke(message, timeout=CALL_TIMEOUT_SECONDS, metadata=self._metadata)
        except grpc.RpcError as error:
            raise GrpcCallError(_error_to_dict(error)) from error

        return json_format.MessageToDict(response, preserving_proto_field_name=True)

    def _connect(self) -> None:
        """Wait for the gRPC server to respond, and raise `UnavailableError` if it does not do so in time.

        The check opens an empty server reflection call.
        """
        reflect: Any = ServerReflectionStub(self._channel).ServerReflectionInfo
        try:
            list(reflect(iter(()), timeout=CONNECT_TIMEOUT_SECONDS, wait_for_ready=True))
        except grpc.RpcError as error:
            if error.code() not in {grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.UNAVAILABLE}:
                raise GrpcCallError(_error_to_dict(error)) from error
            raise UnavailableError(
                f"no gRPC server is responding at {self._address}: check the platform's ports with `dockyard status`"
            ) from None

    def _find_method(self, name: str) -> MethodDescriptor:
        # grpcurl lists a method as `package.Service.Method`, and a log has `/package.Service/Method`.
        service, _, method = name.removeprefix("/").replace("/", ".").rpartition(".")
        try:
            return self._pool.FindServiceByName(service).methods_by_name[method]
        except KeyError:
            message = f"{self._address} has no method {name!r}: omit the method to list all methods"
            raise NotFoundError(message) from None


def _error_to_dict(error: Any) -> dict[str, Any]:
    """Convert a gRPC error to a dictionary with its status code, message and recognised error details."""
    status = {"code": error.code().name, "message": error.details()}
    trailers = dict(error.trailing_metadata() or ())
    if STATUS_DETAILS_KEY in trailers:
        packed = status_pb2.Status.FromString(trailers[STATUS_DETAILS_KEY]).details
        status["details"] = [detail for item in packed for detail in _unpack_detail(item)]
    return status


def _unpack_detail(packed: Any) -> Iterator[dict[str, Any]]:
    for kind in (
        error_details_pb2.ErrorInfo,
        error_details_pb2.RetryInfo,
        error_details_pb2.BadRequest,
    ):
        detail = kind()
        if packed.Unpack(detail):
            yield json_format.MessageToDict(detail, preserving_proto_field_name=True)
