"""gRPC server reflection in versions v1 and v1alpha.

Newer clients try v1 first, but `grpcio-reflection` implements only v1alpha.
"""

from collections.abc import Sequence

import grpc
from google.protobuf import text_format
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import Default
from grpc_reflection.v1alpha import reflection, reflection_pb2

V1ALPHA = reflection.SERVICE_NAME
V1 = V1ALPHA.replace("v1alpha", "v1")


def enable_reflection(service_names: Sequence[str], server: grpc.aio.Server) -> None:
    """Enable gRPC reflection on a server, so that clients can fetch the schemas of the named services."""
    _register_v1_descriptor()
    servicer = reflection.aio.ReflectionServicer((*service_names, V1, V1ALPHA))
    # Both versions use the same messages under different names.
    method = grpc.stream_stream_rpc_method_handler(
        servicer.ServerReflectionInfo,
        request_deserializer=reflection_pb2.ServerReflectionRequest.FromString,
        response_serializer=reflection_pb2.ServerReflectionResponse.SerializeToString,
    )
    server.add_generic_rpc_handlers(
        [grpc.method_handlers_generic_handler(name, {"ServerReflectionInfo": method}) for name in (V1, V1ALPHA)]
    )


def _register_v1_descriptor() -> None:
    """Register a descriptor for gRPC reflection v1, because clients look up every service that the server lists."""
    descriptor = FileDescriptorProto()
    reflection_pb2.DESCRIPTOR.CopyToProto(descriptor)
    renamed = text_format.Parse(str(descriptor).replace("v1alpha", "v1"), FileDescriptorProto())
    Default().AddSerializedFile(renamed.SerializeToString())
