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

/// A few words about the state of something, with their severity.
pub(crate) struct StatusText {
    pub(crate) tone: Tone,
    pub(crate) text: String,
}

impl StatusText {
    pub(crate) fn new(tone: Tone, text: impl Into<String>) -> Self {
        Self {
            tone,
            text: text.into(),
        }
    }

    pub(crate) fn pill(&self) -> Markup {
        pill(self.tone, &self.text)
    }
}

/// Status of an authenticator on one node.
pub(crate) fn provider_status(status: ProviderStatus) -> StatusText {
    match status {
        ProviderStatus::Connected => StatusText::new(Tone::Ok, "Ready"),
        ProviderStatus::Connecting => StatusText::new(Tone::Off, "Connecting"),
        ProviderStatus::Disconnected => StatusText::new(Tone::Error, "Down"),
        ProviderStatus::Failing => StatusText::new(Tone::Error, "Failing"),
        ProviderStatus::Disabled => StatusText::new(Tone::Off, "Off"),
    }
}
