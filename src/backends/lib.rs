//! Kinds of authenticators: their settings, and how they check clients. Also the OpenID provider of the dashboard.

pub mod acl_conf;
mod anonymous;
mod backend;
mod builtin;
mod catalog;
mod certificate;
mod chains;
mod cinfo;
mod connections;
mod expression;
mod guesses;
mod http;
mod jwt;
mod ldap;
mod lookups;
mod mongodb;
mod mysql;
mod openid;
mod passwords;
mod postgresql;
mod redis;
mod resilience;
mod scram;
mod secrets;
mod settings;
mod sources;
mod sql;
mod testing;

pub use portcullis_model::fields::Violation;

pub use self::anonymous::anonymous_rights;
pub use self::backend::Context;
pub use self::builtin::{Bootstrap, bootstrap_of};
pub use self::catalog::{BackendInfo, check, check_precondition, is_understood, kind, kinds, user_source};
pub use self::certificate::{certificate_names_user, claimed_name, fill_certificate_names};
pub use self::expression::IN_NETWORK;
pub use self::guesses::{
    Attempt, AttemptResult, GuessCopies, GuessCounts, GuessLimiter, GuessReservation, LimitedAddress, LinkAnswer,
    LinkName, NameLock, limited_network,
};
pub use self::jwt::check_token;
pub use self::jwt::check_token_parts;
pub use self::openid::{
    CALLBACK_PATH, GrantedRole, OpenIdProvider, Person, ProviderFailure, ProviderResponse, RoleError, RoleGrant,
    SecretAccess, SignInAttempt,
};
pub use self::scram::{is_behind_scram_exchange, rewrite_scram_message};
pub use self::sources::{MAX_RULE_BLOCKS, listed_rules};
pub use self::sql::query_around_scalar;
pub use crate::chains::reconcile::Reconciler;
pub use crate::chains::site::limits::{LimitCause, LinkAtSite, SiteLimit, site_limits};
pub use crate::connections::egress::receivers;
pub use crate::lookups::acl::{rules as read_rules, rules_to_json};
pub use crate::passwords::credential_cache::CredentialCache;
pub use crate::passwords::timing::with_dummy_hash;
pub use crate::secrets::mask::{HIDDEN, mask_constants, mask_query};
pub use crate::secrets::secret_folder::{SecretFolder, names_missing_secret};
pub use crate::secrets::values::{SecretReference, named_secrets, names_a_secret};
pub use crate::settings::client_variables::AuthenticatorTexts;
pub use crate::settings::node::Settings;
pub use crate::settings::parsed::ParsedSettings;
pub use crate::settings::unfilled::unfilled_secrets;
