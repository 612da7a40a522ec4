//! The API on the HTTP port: every method as JSON, and EMQX's paths. Both call the guarded gRPC services.

mod body;
mod channel;
mod emqx;
mod json;
mod openapi;
mod password_hint;

use axum::Router;
use portcullis_server::api;
use prost_reflect::DescriptorError;

use self::channel::Gateway;

/// The routes of both interfaces, for the HTTP port.
pub fn routes(settings: &api::Settings, services: api::GuardedServices) -> Result<Router, DescriptorError> {
    let gateway = Gateway {
        api: services,
        max_message_bytes: settings.max_message_bytes,
    };
    Ok(json::routes(&gateway)?.merge(emqx::routes(gateway)))
}
