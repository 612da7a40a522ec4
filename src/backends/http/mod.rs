//! HTTP servers that decide logins and topics, or supply SCRAM keys.

pub(super) mod client;
mod go_auth;
mod headers;
mod health_check;
mod lookup;
mod oauth2;
mod proxy;
mod requests;
mod response;
mod route;
mod rules;
mod settings;
mod template;
pub(super) mod token_request;
mod tokens;

pub(super) use self::headers::{HeaderSources, check_headers, headers_schema, resolve_headers};
pub(super) use self::proxy::ProxySettings;
pub(super) use self::requests::{HttpRequests, RequestOutcome};
pub(super) use self::response::read_fields;
pub(super) use self::rules::HttpRuleSettings;
pub(super) use self::settings::HttpBackendSettings;
