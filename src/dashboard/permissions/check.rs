//! The form *Check a topic*. Its fields are in the URL, so that a check can be linked.

use maud::{Markup, html};
use portcullis_model::auth::{Access, Action};
use portcullis_server::admin::CheckedClient;
use serde::Deserialize;

use crate::ui::{Button, Field, FormErrors, checkbox, folded, hidden, select, text};

/// The names of the API's fields, with those of their controls.
pub(crate) const CONTROLS: &[(&str, &str)] = &[
    ("topic", "topic"),
    ("username", "username"),
    ("client_id", "clientid"),
    ("peer_host", "peerhost"),
    ("qos", "qos"),
];
pub(crate) const ACTIONS: [(&str, &str); 2] = [("publish", "Publish"), ("subscribe", "Subscribe")];

/// The QoS or the retain flag, if the broker does not send it.
pub(crate) const NOT_SENT: &str = "unknown";

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct TopicCheck {
    pub(crate) username: String,
    pub(crate) clientid: String,
    peerhost: String,
    action: String,
    pub(crate) topic: String,
    qos: String,
    retain: String,
    /// Only the link from a denial sets this field.
    authenticator: String,
}

impl TopicCheck {
    pub(crate) fn action(&self) -> &'static str {
        if matches!(self.action.as_str(), "subscribe" | "receive") {
            "subscribe"
        } else {
            "publish"
        }
    }

    fn is_retained(&self) -> bool {
        matches!(self.retain.as_str(), "true" | "on")
    }

    /// `None` until a topic is entered.
    pub(crate) fn access(&self) -> Option<Access> {
        if self.topic.is_empty() {
            return None;
        }
        let action = match self.action.as_str() {
            "subscribe" => Action::Subscribe,
            "receive" => Action::Receive,
            _ => Action::Publish,
        };
        Some(Access {
            qos: (self.qos != NOT_SENT).then(|| self.qos.parse().unwrap_or(0)),
            retain: (self.retain != NOT_SENT).then(|| self.is_retained()),
            ..Access::new(action, &self.topic)
        })
    }

    pub(crate) fn client(&self, namespace: &str) -> CheckedClient {
        CheckedClient {
            namespace: namespace.to_owned(),
            authenticator: self.authenticator.clone(),
            username: self.username.clone(),
            client_id: self.clientid.clone(),
            peer_host: self.peerhost.trim().to_owned(),
        }
    }

    /// A page does not show such spaces, and they change the result.
    pub(crate) fn has_outer_spaces(&self) -> bool {
        [&self.username, &self.clientid, &self.topic]
            .iter()
            .any(|text| text.trim() != *text)
    }

    pub(super) fn form(&self, page_url: &str, errors: &FormErrors) -> Markup {
        let has_more = !self.clientid.is_empty()
            || !self.peerhost.is_empty()
            || self.is_retained()
            || !matches!(self.qos.as_str(), "" | "0");
        let more = html! {
            (text(Field::new("clientid", "Client ID").value(&self.clientid).errors(errors)))
            (text(Field::new("peerhost", "Address").value(&self.peerhost).errors(errors)))
            (select(Field::new("qos", "QoS").value(&self.qos).errors(errors), &[("0", "0"), ("1", "1"), ("2", "2"), (NOT_SENT, "Not sent by the broker")]))
            (checkbox(Field::new("retain", "Retained message"), self.is_retained()))
        };
        html! {
            form.form.stacked action="/permissions" {
                (kept_query(page_url))
                (text(Field::new("username", "Username").value(&self.username).errors(errors)))
                fieldset.either {
                    legend { "Action" }
                    @for (value, label) in ACTIONS {
                        label { input.unseen type="radio" name="action" value=(value) checked[value == self.action()]; (label) }
                    }
                }
                (text(Field::new("topic", "Topic").value(&self.topic).required().errors(errors)))
                (folded("More", "client ID, address, QoS, retain", has_more, &more))
                div.actions { (Button::primary("Check")) span.help { "Needs no password." } }
            }
        }
    }
}

/// A browser replaces the query of a URL with the fields of a GET form. These hidden fields keep it.
pub(crate) fn kept_query(url: &str) -> Markup {
    let (_, query) = url.split_once('?').unwrap_or_default();
    html! { @for (name, value) in form_urlencoded::parse(query.as_bytes()) { (hidden(&name, &value)) } }
}
