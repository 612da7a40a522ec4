//! The placeholders that only a rule source has: the parts of the access that it is asked about.

use std::borrow::Cow;

use portcullis_model::auth::{Access, Action};

use crate::sources::GoAuthAccess;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AccessValue {
    Topic,
    /// The topic with its `$share/GROUP/`.
    FullTopic,
    Action,
    /// EMQX's older form of the action: 1 to subscribe, and 2 to publish.
    EmqxNumber,
    GoAuthNumber,
    Qos,
    Retain,
}

impl AccessValue {
    /// `None` if the broker has not sent the value. EMQX never asks about a delivery, so that counts as a subscription.
    pub(crate) fn of(self, access: &Access) -> Option<Cow<'_, [u8]>> {
        let is_publication = access.action == Action::Publish;
        let text = match self {
            Self::Topic => access.filter(),
            Self::FullTopic => &access.topic,
            Self::Action if is_publication => "publish",
            Self::Action => "subscribe",
            Self::EmqxNumber if is_publication => "2",
            Self::EmqxNumber => "1",
            Self::GoAuthNumber => return Some(number(GoAuthAccess::of(access.action) as u32)),
            Self::Qos => return access.qos.map(number),
            Self::Retain if is_publication && access.retain? => "true",
            Self::Retain => "false",
        };
        Some(text.as_bytes().into())
    }
}

fn number(value: u32) -> Cow<'static, [u8]> {
    value.to_string().into_bytes().into()
}
