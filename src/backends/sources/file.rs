//! A rule source whose settings have the text of EMQX's `acl.conf`.

use std::future::ready;
use std::sync::Arc;

use portcullis_model::auth::{
    AuthenticatorKey, BoxFuture, Credentials, Health, Provider, ProviderError, Reason, SourceReply, SourceRequest,
    Timestamp, Verdict,
};
use portcullis_model::fields::{Fields, Violation, marked};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{EMQX_SOURCES_SINCE, SourceSettings};
use crate::acl_conf::AclFile;
use crate::backend::{BackendSettings, Context, Opened, VersionedSetting};

/// A response names at most this many rules that allow less than in EMQX.
const MAX_WARNINGS: usize = 20;

/// # ACL file of EMQX
/// Rules in the syntax of EMQX's `acl.conf`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = marked("x-lines", &["rules"]))]
#[schemars(extend(
    "x-summary" = "The text of an acl.conf",
    "x-basic" = ["rules"],
    "examples" = [{"rules": "{allow, {ipaddr, \"10.20.0.0/16\"}, all, [\"plant/#\"]}."}],
))]
pub(crate) struct AclFileSettings {
    /// # Rules
    /// Such as `{allow, {user, "ann"}, publish, ["a/#"]}.` The first rule that matches decides.
    rules: String,
    #[serde(skip)]
    pub(super) file: Arc<AclFile>,
    #[serde(flatten)]
    source: SourceSettings,
}

impl Fields for AclFileSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        match AclFile::read(self.rules.trim_start_matches('\u{feff}'), "rules") {
            Ok(file) => self.file = Arc::new(file),
            Err(error) => violations.push(Violation::new("rules", format!("has a mistake: {error:#}"))),
        }
    }
}

impl BackendSettings for AclFileSettings {
    fn open(self: Box<Self>, _: &AuthenticatorKey, context: &Context) -> Opened {
        Ok(Arc::new(FileSource {
            file: self.file,
            opened: context.clock.now(),
        }))
    }

    fn warnings(&self) -> Vec<String> {
        self.file.losses.iter().take(MAX_WARNINGS).cloned().collect()
    }

    fn is_remote(&self) -> bool {
        false
    }

    fn since(&self) -> Option<VersionedSetting> {
        Some(EMQX_SOURCES_SINCE)
    }
}

/// # Stored rules
/// Gives the rules of names, groups, namespaces and the chain a place among the sources.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(extend("x-summary" = "The place of the stored rules", "x-basic" = [], "properties" = {}, "examples" = [{}]))]
#[expect(clippy::empty_structs_with_brackets, reason = "settings are a JSON object")]
pub(crate) struct StoredRulesSettings {}

impl Fields for StoredRulesSettings {}

impl BackendSettings for StoredRulesSettings {
    /// No chain asks this source. It is open only so that it has a status.
    fn open(self: Box<Self>, key: &AuthenticatorKey, context: &Context) -> Opened {
        Box::<AclFileSettings>::default().open(key, context)
    }

    fn is_remote(&self) -> bool {
        false
    }

    fn since(&self) -> Option<VersionedSetting> {
        Some(EMQX_SOURCES_SINCE)
    }
}

struct FileSource {
    file: Arc<AclFile>,
    opened: Timestamp,
}

impl Provider for FileSource {
    fn authenticate<'a>(&'a self, _: &'a Credentials) -> BoxFuture<'a, Result<Verdict, ProviderError>> {
        Box::pin(ready(Ok(Verdict::ignore(Reason::MethodMismatch))))
    }

    fn ask_for_rules(&self, request: SourceRequest) -> BoxFuture<'_, Result<SourceReply, ProviderError>> {
        Box::pin(ready(Ok(SourceReply::ForClient {
            answer: self.file.answer(&request.client, &request.under_whole_names()),
            valid_for: None,
        })))
    }

    fn health(&self) -> Health {
        Health::connected(self.opened)
    }
}
