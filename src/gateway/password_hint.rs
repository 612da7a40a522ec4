//! Explains a denial whose cause is probably a plain password in the JSON field `password`.
//!
//! That field is base64, and many passwords are valid base64 by chance. The request cannot be refused, because a password of MQTT
//! can be any bytes.

use std::sync::atomic::{AtomicBool, Ordering};

use prost_reflect::DynamicMessage;
use serde_json::Value;

const HINT: &str = "`password` is base64, and its bytes are not text. Send a plain password as `passwordText`.";

/// What one call has shown about its password.
#[derive(Default)]
pub(super) struct PasswordHint {
    is_needed: AtomicBool,
}

impl PasswordHint {
    pub(super) fn examine(&self, request: &DynamicMessage) {
        if let Some(field) = request.get_field_by_name("password")
            && let Some(bytes) = field.as_bytes()
        {
            let is_text = str::from_utf8(bytes).is_ok_and(|text| !text.contains(char::is_control));
            self.is_needed.store(!is_text, Ordering::Relaxed);
        }
    }

    pub(super) fn add_to_denial(&self, response: &mut Value) {
        if !self.is_needed.load(Ordering::Relaxed) {
            return;
        }
        // `Explain` has the response of the login in a field.
        for place in ["", "/decision"] {
            if let Some(Value::Object(login)) = response.pointer_mut(place)
                && login.get("decision").is_some_and(|decision| decision == "DENY")
            {
                login.insert("hint".to_owned(), HINT.into());
            }
        }
    }
}
