//! Finds out whether an authenticator depends on a property of clients, such as `zone`.

/// The parts of an authenticator that can name properties of clients.
pub struct AuthenticatorTexts<'a> {
    pub mechanism: &'a str,
    pub precondition: &'a str,
    /// The settings as JSON.
    pub settings: &'a str,
}

impl AuthenticatorTexts<'_> {
    /// Whether an expression or a template names the variable. The same word in a string of an expression counts too.
    pub fn reads(&self, variable: &str) -> bool {
        match variable {
            "peerport" => self.names("peerport") || self.names("peer_port"),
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
        self.settings.contains(&format!("${{{variable}}}"))
    }
}

fn has_word(expression: &str, wanted: &str) -> bool {
    expression
        .split(|letter: char| !letter.is_alphanumeric() && letter != '_')
        .any(|word| word == wanted)
}
