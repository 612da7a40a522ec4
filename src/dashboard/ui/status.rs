//! Banners and statuses. Text and icon show the severity too, not only the colour.

use maud::{Markup, html};
use portcullis_model::auth::ProviderStatus;

/// Severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    Ok,
    Info,
    Warn,
    Error,
    Off,
}

impl Tone {
    pub(crate) const fn class(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Info => "info",
            Self::Warn => "warn",
            Self::Error => "down",
            Self::Off => "off",
        }
    }

    pub(crate) const fn icon(self) -> &'static str {
        match self {
            Self::Ok => "●",
            Self::Info => "◆",
            Self::Warn => "▲",
            Self::Error => "✕",
            Self::Off => "○",
        }
    }
}

/// A banner with actions.
pub(crate) fn banner(tone: Tone, what: &Markup, action: Option<Markup>) -> Markup {
    html! {
        div class={ "banner " (tone.class()) } role=(if tone == Tone::Error { "alert" } else { "status" }) {
            div { span aria-hidden="true" { (tone.icon()) " " } (what) }
            @if let Some(action) = action { (action) }
        }
    }
}

pub(crate) fn pill(tone: Tone, word: &str) -> Markup {
    html! { span class={ "pill " (tone.class()) } { span aria-hidden="true" { (tone.icon()) } " " (word) } }
}

/// Status of an authenticator on one node.
pub(crate) fn provider_pill(status: ProviderStatus) -> Markup {
    match status {
        ProviderStatus::Connected => pill(Tone::Ok, "Ready"),
        ProviderStatus::Connecting => pill(Tone::Off, "Connecting"),
        ProviderStatus::Disconnected => pill(Tone::Error, "Down"),
        ProviderStatus::Failing => pill(Tone::Error, "Failing"),
        ProviderStatus::Disabled => pill(Tone::Off, "Off"),
    }
}
