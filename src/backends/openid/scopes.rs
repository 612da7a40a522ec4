//! The scopes of a sign-in.
//!
//! `scopes_supported` does not say what one client may ask for: Keycloak lists the scopes of all clients of its realm. So after
//! a refusal the browser goes back to the provider with the next smaller choice.

use super::settings::OpenIdSettings;
use crate::connections::discovery::DiscoveryDocument;

/// The choices of the default scopes. Each comes after all that contain it, so the first one that works has all that the client may ask for.
const CHOICES: [&[&str]; 8] = [
    &["profile", "email", "groups"],
    &["profile", "email"],
    &["email", "groups"],
    &["profile", "groups"],
    &["email"],
    &["profile"],
    &["groups"],
    &[],
];

/// The values of the parameter `scope`, in the order in which they are tried. The setting `scopes` is the only one if it is set.
pub(super) fn choices(settings: &OpenIdSettings, document: &DiscoveryDocument) -> Vec<String> {
    let mut configured: Vec<_> = settings.scopes.split([' ', ',']).collect();
    configured.retain(|scope| !scope.is_empty());
    if !configured.is_empty() {
        return vec![parameter(&configured)];
    }
    let is_offered = |scope: &&str| {
        if document.field("scopes_supported").is_null() {
            // The list is optional, and `groups` is no standard scope.
            return *scope != "groups" || settings.role_lines.iter().any(|line| line.reads("groups"));
        }
        document.lists("scopes_supported", scope)
    };
    let offered = CHOICES.into_iter().filter(|choice| choice.iter().all(is_offered));
    offered.map(parameter).collect()
}

fn parameter(scopes: &[&str]) -> String {
    let mut all = vec!["openid"];
    all.extend(scopes.iter().filter(|scope| **scope != "openid"));
    all.join(" ")
}
