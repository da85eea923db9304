version: v2
lint:
  use:
    - STANDARD
breaking:
  use:
    - WIRE_JSON
    # WIRE_JSON allows these deletions, but they break clients.
    - RPC_NO_DELETE
    - PACKAGE_SERVICE_NO_DELETE
    - PACKAGE_MESSAGE_NO_DELETE
    - PACKAGE_ENUM_NO_DELETE
