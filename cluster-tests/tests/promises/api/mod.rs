//! What callers of gRPC and JSON get.

pub(crate) mod any_method;
pub(crate) mod connections;
pub(crate) mod emqx_paths;
pub(crate) mod error_sizes;
pub(crate) mod example_load;
pub(crate) mod examples;
pub(crate) mod http_tls;
pub(crate) mod json_api;
pub(crate) mod request_id;
pub(crate) mod service_calls;
