//! Finds out whether an authenticator depends on a property of clients, such as `zone`.

use portcullis_model::auth::{ACL_FILE, AuthenticatorRecord, ConnectionValue};
use serde_json::Value;

/// The parts of an authenticator that can name properties of clients.
pub struct AuthenticatorTexts<'a> {
    pub mechanism: &'a str,
    pub precondition: &'a str,
    /// The settings as JSON.
    pub settings: &'a str,
}

impl<'a> AuthenticatorTexts<'a> {
    pub fn of(record: &'a AuthenticatorRecord) -> Self {
        // An ACL file fills in no such variable, but its comments often name them.
        let is_acl_file = record.backend == ACL_FILE;
        Self {
            mechanism: &record.mechanism,
            precondition: &record.precondition,
            settings: if is_acl_file { "" } else { &record.settings },
        }
    }

    pub(crate) fn connection_values(&self) -> Vec<ConnectionValue> {
        let values = ConnectionValue::ALL.into_iter();
        values.filter(|value| self.reads(value.variable())).collect()
    }

    /// Whether an expression or a template names the variable. The same word in a string of an expression counts too.
    pub fn reads(&self, variable: &str) -> bool {
        match variable {
            "peerport" => self.names("peerport") || self.names("peer_port"),
            "peerhost" => self.names("peerhost") || self.names("peer_host"),
            "cert_pem" => self.names("cert_pem") || self.mechanism == "certificate",
            _ => self.names(variable),
        }
    }

    fn names(&self, variable: &str) -> bool {
        if has_word(self.precondition, variable) {
            return true;
        }
        if self.mechanism == "cinfo" {
            return has_word(self.settings, variable);
        }
        let templates = [format!("${{{variable}}}"), format!("${{.{variable}}}")];
        templates.iter().any(|template| self.settings.contains(template)) || self.has_condition_with(variable)
    }

    /// The blocks of a rule list have expressions.
    fn has_condition_with(&self, variable: &str) -> bool {
        if !self.settings.contains(variable) {
            return false;
        }
        let settings: Value = serde_json::from_str(self.settings).unwrap_or_default();
        let blocks = settings.get("blocks").and_then(Value::as_array).into_iter().flatten();
        let mut conditions = blocks.filter_map(|block| block.get("when")?.as_str());
        conditions.any(|condition| has_word(condition, variable))
    }
}

fn has_word(expression: &str, wanted: &str) -> bool {
    expression
        .split(|letter: char| !letter.is_alphanumeric() && letter != '_')
        .any(|word| word == wanted)
}
