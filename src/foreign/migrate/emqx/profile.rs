//! EMQX's security profile. It comes from a variable of the broker's environment, so no input shows it.

use portcullis_model::auth::OnFailure;
use serde_json::Value;

use super::authenticators::Authenticators;
use crate::apply_files::AuthenticatorEntry;
use crate::migrate::output::MigrationOutput;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecurityProfile {
    Legacy,
    /// A failed backend denies the login, and so does a missing token.
    Hardened,
}

/// Lets the authenticators end a login where EMQX does. If the profile is unknown, lists where that can differ.
pub(super) fn apply_profile(
    profile: Option<SecurityProfile>,
    settings: &Value,
    authenticators: &mut Authenticators,
    output: &mut MigrationOutput,
) -> anyhow::Result<()> {
    let setting = settings.pointer("/authentication_settings/ignore_backend_failures");
    let ignores_failures = setting.map(|value| value == true || value == "true");
    let denies_failures = match profile {
        Some(SecurityProfile::Legacy) => return Ok(()),
        Some(SecurityProfile::Hardened) => ignores_failures != Some(true),
        None => ignores_failures == Some(false),
    };
    for entry in authenticators.chains.values_mut().flatten() {
        if denies_failures {
            entry.on_failure = OnFailure::Deny;
        }
        if profile == Some(SecurityProfile::Hardened)
            && entry.mechanism == "jwt"
            && let Some(Value::Object(settings)) = &mut entry.settings
        {
            settings.entry("on_missing_jwt").or_insert_with(|| "deny".into());
        }
    }

    if profile.is_some() || !authenticators.chains.values().any(|chain| can_fall_through(chain)) {
        return Ok(());
    }
    let effect = if denies_failures {
        "A failed backend denies the login, because `ignore_backend_failures` is false. EMQX does so only with its hardened profile"
    } else {
        "After a failed backend, the next authenticator can admit the client. By default, EMQX's hardened profile denies that login"
    };
    output.loss(format!(
        "{effect}, where a JWT authenticator also denies a client without a token. \
         Look up EMQX_SECURITY_PROFILE, and repeat this command with --security-profile."
    ))
}

/// Whether an authenticator follows one that can fail.
fn can_fall_through(chain: &[AuthenticatorEntry]) -> bool {
    let mut before_last = chain.iter().rev().skip(1);
    before_last.any(|entry| entry.backend != "built_in_database" || !entry.precondition.is_empty())
}

#[cfg(test)]
mod tests {
    use super::SecurityProfile::{Hardened, Legacy};
    use crate::migrate::{EmqxFiles, MigrationOutput, emqx};

    const SETTINGS: &str = r#"
        authentication = [{mechanism = jwt, algorithm = hmac-based, secret = "0123456789abcdef0123456789abcdef", use_jwks = false},
                          {mechanism = password_based, backend = built_in_database}]
        authorization {no_match = allow, sources = []}
    "#;

    #[test]
    fn a_failed_backend_denies_where_emqx_does_or_the_difference_is_listed() {
        for (version, profile, ignores, denies, is_listed) in [
            ("6.2.2", None, None, false, true),
            ("6.2.2", None, Some(false), true, true),
            ("6.2.2", Some(Hardened), None, true, false),
            ("6.2.2", Some(Hardened), Some(true), false, false),
            ("6.2.2", Some(Legacy), Some(false), false, false),
            ("5.8.6", None, None, false, false),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let file = folder.path().join("emqx.conf");
            let line = ignores.map(|flag| format!("authentication_settings.ignore_backend_failures = {flag}"));
            std::fs::write(&file, format!("{SETTINGS}{}", line.unwrap_or_default())).unwrap();
            let files = EmqxFiles {
                file,
                config: None,
                acl: None,
                version: Some(version.to_owned()),
                admits_anonymous: false,
                profile,
            };
            let mut output = MigrationOutput::create(&folder.path().join("out")).unwrap();
            emqx(&files, &mut output, &|_, _| ()).unwrap();
            let listed = output.finish().unwrap().not_carried.concat();
            let chain = std::fs::read_to_string(folder.path().join("out/global.yaml")).unwrap();
            assert_eq!(chain.contains("on_failure: deny"), denies, "{chain}");
            assert_eq!(
                chain.contains("on_missing_jwt: deny"),
                profile == Some(Hardened),
                "{chain}"
            );
            assert_eq!(listed.contains("--security-profile"), is_listed, "{listed}");
        }
    }
}
