"""Reflection in both of its versions: newer clients ask for v1 first, and grpcio-reflection has v1alpha alone."""

from collections.abc import Sequence

import grpc
from google.protobuf import text_format
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import Default
from grpc_reflection.v1alpha import reflection, reflection_pb2

V1ALPHA = reflection.SERVICE_NAME
V1 = V1ALPHA.replace("v1alpha", "v1")


def enable_reflection(service_names: Sequence[str], server: grpc.aio.Server) -> None:
    """Lets callers ask the server for the contracts of these services, and of reflection itself."""
    _register_v1_descriptor()
    servicer = reflection.aio.ReflectionServicer((*service_names, V1, V1ALPHA))
    # The two versions are the same messages under other names.
    method = grpc.stream_stream_rpc_method_handler(
        servicer.ServerReflectionInfo,
        request_deserializer=reflection_pb2.ServerReflectionRequest.FromString,
        response_serializer=reflection_pb2.ServerReflectionResponse.SerializeToString,
    )
    server.add_generic_rpc_handlers(
        [grpc.method_handlers_generic_handler(name, {"ServerReflectionInfo": method}) for name in (V1, V1ALPHA)]
    )


def _register_v1_descriptor() -> None:
    """Clients look up every service that is listed: v1's contract has to be there as well."""
    descriptor = FileDescriptorProto()
    reflection_pb2.DESCRIPTOR.CopyToProto(descriptor)
    renamed = text_format.Parse(str(descriptor).replace("v1alpha", "v1"), FileDescriptorProto())
    Default().AddSerializedFile(renamed.SerializeToString())
