version: v2
lint:
  use:
    - STANDARD
    - COMMENT_RPC
  # Released names cannot change, and methods return the resource itself.
  except:
    - ENUM_VALUE_PREFIX
    - ENUM_ZERO_VALUE_SUFFIX
    - RPC_REQUEST_RESPONSE_UNIQUE
    - RPC_REQUEST_STANDARD_NAME
    - RPC_RESPONSE_STANDARD_NAME
    - SERVICE_SUFFIX
  # Only the nodes use this protocol.
  ignore:
    - portcullis/peer
breaking:
  # These rules protect the code that callers have generated, besides the wire and JSON.
  use:
    - FILE
