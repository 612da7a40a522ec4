//! The files and plugins with which Mosquitto checks logins and topics.

use std::path::PathBuf;

use anyhow::{Context as _, bail, ensure};

use super::config::{Setting, Settings};
use crate::migrate::output::MigrationOutput;

/// go-auth has none of these options.
const AUTH_PLUG_OPTIONS: &str = "\
    acl_cacheseconds acl_file aclquery anonusername auth_cacheseconds binddn cacheseconds cdbname dbpath http_hostname \
    http_ip ldap_uri memcached_host mongo_uri mongo_user_coll password_file redis_aclquery redis_pass redis_userquery \
    sqliteuserquery superquery superusers userquery";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CheckKind {
    PasswordFile,
    AclFile,
    DynamicSecurity,
    GoAuth,
    /// mosquitto-auth-plug, from which go-auth has the option `backends`.
    AuthPlug,
    /// A plugin of Mosquitto itself that checks no logins or topics.
    Unrelated,
    Unknown,
}

/// A line `password_file` or `acl_file`, or a plugin with its options.
pub(super) struct AccessCheck {
    pub(super) line: Setting,
    pub(super) options: Settings,
    /// The lines `plugin_use` that name this plugin.
    pub(super) uses: Vec<Setting>,
}

impl AccessCheck {
    pub(super) fn new(line: &Setting) -> Self {
        Self {
            line: line.clone(),
            options: Settings::default(),
            uses: Vec::new(),
        }
    }

    pub(super) fn is_plugin(&self) -> bool {
        self.line.name.contains("plugin")
    }

    /// Whether this check is one of the two plugins that replace `password_file` and `acl_file` in Mosquitto 2.1.
    pub(super) fn is_file_plugin(&self) -> bool {
        self.is_plugin() && matches!(self.kind(), CheckKind::PasswordFile | CheckKind::AclFile)
    }

    pub(super) fn is_loaded_as(&self, name: &str) -> bool {
        self.line.name == "plugin_load" && self.line.value.split(' ').next() == Some(name)
    }

    /// A plugin is known by the name of its file, and go-auth by its options.
    pub(super) fn kind(&self) -> CheckKind {
        match self.line.name.as_str() {
            "password_file" => return CheckKind::PasswordFile,
            "acl_file" => return CheckKind::AclFile,
            _ => {}
        }
        let file = self.line.value.rsplit(['/', '\\', ' ']).next().unwrap_or_default();
        match file.split('.').next().unwrap_or_default() {
            "mosquitto_password_file" => CheckKind::PasswordFile,
            "mosquitto_acl_file" => CheckKind::AclFile,
            "mosquitto_persist_sqlite" | "mosquitto_sparkplug_aware" => CheckKind::Unrelated,
            stem if stem.contains("dynamic_security") => CheckKind::DynamicSecurity,
            stem if self.is_auth_plug(stem) => CheckKind::AuthPlug,
            _ if self.options.option("backends").is_some() => CheckKind::GoAuth,
            _ => CheckKind::Unknown,
        }
    }

    /// A configuration of go-auth can still have options of the older plugin, so the name of the file counts first.
    fn is_auth_plug(&self, stem: &str) -> bool {
        let stem = stem.replace('_', "-");
        let has = |name| self.options.option(name).is_some();
        let has_its_options = has("backends") && AUTH_PLUG_OPTIONS.split(' ').any(has);
        stem.ends_with("auth-plug") || (has_its_options && !stem.contains("go-auth"))
    }

    /// The file with its users or rules, which a plugin names in `option`. Fails if the plugin has an unknown option.
    pub(super) fn file(&self, option: &str) -> anyhow::Result<PathBuf> {
        if !self.is_plugin() {
            return self.line.file();
        }
        let mut found = None;
        for setting in &self.options.lines {
            match setting.option_name() {
                // Dynamic security reads `password_init_file` only to create its file.
                None | Some("password_init_file") => {}
                Some(name) if name == option && found.is_none() => found = Some(setting),
                Some(name) if name == option => bail!(
                    "{}: `{}` is there twice: remove the line that the broker does not use",
                    setting.place,
                    setting.name
                ),
                Some(_) => bail!(
                    "{}: `{}` is no known option of the plugin at {}. If it denies nothing, remove it from a \
                         copy of the file",
                    setting.place,
                    setting.name,
                    self.line.place
                ),
            }
        }
        let setting = found.with_context(|| format!("{}: the plugin has no `plugin_opt_{option}`", self.line.place))?;
        setting.file()
    }
}

/// Which of its questions Mosquitto puts to go-auth.
#[derive(Clone, Copy)]
pub(super) struct GoAuthReach {
    pub(super) logins: bool,
    pub(super) topics: bool,
}

/// The checks of a listener that decide anything, in the order in which the broker asks them.
///
/// Dynamic security comes first, and leaves the names and topics that it does not know to the files. The files and go-auth leave
/// nothing to a later check. Mosquitto 2.0 asks the files before go-auth, and 2.1 after it.
pub(super) struct DecidingChecks<'a> {
    pub(super) dynamic_security: Option<&'a AccessCheck>,
    pub(super) password_file: Option<&'a AccessCheck>,
    pub(super) acl_file: Option<&'a AccessCheck>,
    pub(super) go_auth: Option<&'a AccessCheck>,
}

impl<'a> DecidingChecks<'a> {
    pub(super) fn new(
        checks: &[&'a AccessCheck],
        is_version_2_1: bool,
        output: &mut MigrationOutput,
    ) -> anyhow::Result<Self> {
        ensure_convertible(checks)?;
        let find = |kind| checks.iter().copied().find(|check| check.kind() == kind);
        let mut deciding = Self {
            dynamic_security: find(CheckKind::DynamicSecurity),
            password_file: find(CheckKind::PasswordFile),
            acl_file: find(CheckKind::AclFile),
            go_auth: find(CheckKind::GoAuth),
        };
        if deciding.go_auth.is_none() {
            return Ok(deciding);
        }
        for (file, questions) in [
            (&mut deciding.password_file, "logins"),
            (&mut deciding.acl_file, "topics"),
        ] {
            let Some(AccessCheck { line, .. }) = *file else {
                continue;
            };
            if is_version_2_1 {
                *file = None;
                output.loss(format!(
                    "{}: `{}` is left out, because go-auth decides all {questions} in Mosquitto 2.1.",
                    line.place, line.name
                ))?;
            } else {
                output.major_loss(format!(
                    "{}: `{}` alone decides the {questions}, as in Mosquitto 2.0, which never asks go-auth about them. \
                     Version 2.1 asks only go-auth: if you run it, remove this line in a copy.",
                    line.place, line.name
                ))?;
            }
        }
        Ok(deciding)
    }

    pub(super) const fn go_auth_reach(&self) -> GoAuthReach {
        GoAuthReach {
            logins: self.password_file.is_none(),
            topics: self.acl_file.is_none(),
        }
    }
}

/// Fails unless one chain can stand for these checks of a listener.
fn ensure_convertible(checks: &[&AccessCheck]) -> anyhow::Result<()> {
    if let Some(plugin) = checks.iter().find(|check| check.kind() == CheckKind::AuthPlug) {
        bail!(
            "{}: this is mosquitto-auth-plug, which cannot be converted: it reads its options and rules differently than \
             go-auth. Create its authenticators and rule sources by hand",
            plugin.line.place
        );
    }
    if let Some(unknown) = checks.iter().find(|check| check.kind() == CheckKind::Unknown) {
        bail!(
            "{}: what this plugin denies is not known. If it checks no logins or topics, remove it and its options \
             from a copy of the file",
            unknown.line.place
        );
    }
    for (at, later) in checks.iter().enumerate() {
        for earlier in checks.iter().take(at) {
            let kinds = [earlier.kind(), later.kind()];
            let are_both_files = kinds.contains(&CheckKind::PasswordFile) && kinds.contains(&CheckKind::AclFile);
            let is_file_beside_plugin =
                earlier.is_plugin() != later.is_plugin() && !earlier.is_file_plugin() && !later.is_file_plugin();
            if are_both_files || is_file_beside_plugin {
                continue;
            }
            ensure!(
                earlier.is_plugin() || later.is_plugin(),
                "{}: `{}` is also at {}, and Mosquitto does not start with both: remove one in a copy",
                later.line.place,
                later.line.name,
                earlier.line.place
            );
            bail!(
                "{}: `{}` checks the same clients as `{}` at {}, and their order decides: migrate a copy that has only the \
                 one that the broker asks first",
                later.line.place,
                later.line.name,
                earlier.line.name,
                earlier.line.place
            );
        }
    }
    Ok(())
}
