//! The OpenID provider at which operators sign in, with the authorization code flow (OpenID Connect Core 1.0, section 3.1).
//!
//! Sign-ins are rare, so nothing is cached: each step reads the discovery document, and the last one also reads the keys.

mod checks;
mod connection;
mod flow;
mod roles;
mod scopes;
mod settings;
mod user_info;

pub use self::connection::SecretAccess;
pub use self::flow::{Person, ProviderFailure, ProviderResponse, SignInAttempt};
pub use self::roles::{GrantedRole, RoleError, RoleGrant};
pub use self::settings::{CALLBACK_PATH, OpenIdProvider};
