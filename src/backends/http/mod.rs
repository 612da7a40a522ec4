//! HTTP servers that decide logins or supply SCRAM keys.

pub(super) mod client;
mod lookup;
mod oauth2;
mod proxy;
mod settings;
mod template;
mod tokens;

pub(super) use self::lookup::{HttpRequests, look_up_test_client, read_fields};
pub(super) use self::proxy::ProxySettings;
pub(super) use self::settings::{HeaderSources, HttpBackendSettings, check_headers, headers_schema, resolve_headers};
pub(super) use self::template::EncodingError;
