//! The settings that several types of authenticators share, and the checks of them.

pub(crate) mod client_id;
pub(crate) mod client_variables;
pub(crate) mod emqx_settings;
pub(crate) mod expected;
pub(crate) mod login_age;
pub(crate) mod namespaces;
pub(crate) mod node;
pub(crate) mod parsed;
pub(crate) mod placeholders;
pub(crate) mod timeouts;
pub(crate) mod unfilled;
