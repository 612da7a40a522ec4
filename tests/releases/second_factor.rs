//! An account of a sample signs in with the app and the recovery codes that it has got from the release.

use anyhow::{Result, ensure};
use aws_lc_rs::hmac;
use cluster_tests::browser::WebClient;
use jiff::Timestamp;
use serde::Deserialize;

use crate::sample::SampleNode;

#[derive(Deserialize)]
pub(crate) struct SecondFactor {
    username: String,
    password: String,
    /// The key of the app, in hexadecimal.
    secret: String,
    used_code: String,
    unused_code: String,
}

impl SecondFactor {
    pub(crate) async fn check(&self, node: &SampleNode) -> Result<()> {
        let dashboard = WebClient::new(format!("http://{}", node.cluster.node(1)?.http))?;
        // Both steps of a sign-in must come from one browser.
        let dashboard = dashboard.with_session(&format!("__Host-browser={}", uuid::Uuid::new_v4()));
        ensure!(!self.signs_in(&dashboard, &self.used_code).await?);
        ensure!(self.signs_in(&dashboard, &self.unused_code).await?);
        ensure!(self.signs_in(&dashboard, &self.code_at(node.clock.now())?).await?);
        Ok(())
    }

    async fn signs_in(&self, dashboard: &WebClient, code: &str) -> Result<bool> {
        let login = [("username", self.username.as_str()), ("password", &self.password)];
        let ticket = dashboard.post("/login", &login).await?.hidden_field("ticket")?;
        let response = dashboard
            .post("/login/code", &[("ticket", &ticket), ("code", code)])
            .await?;
        Ok(!response.session.is_empty())
    }

    /// Computes the code as an app does (RFC 6238).
    fn code_at(&self, time: Timestamp) -> Result<String> {
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &hex::decode(&self.secret)?);
        let tag = hmac::sign(&key, &(time.as_second() / 30).to_be_bytes());
        let offset = usize::from(tag.as_ref()[19] & 15);
        let number = u32::from_be_bytes(tag.as_ref()[offset..offset + 4].try_into()?) & 0x7fff_ffff;
        Ok(format!("{:06}", number % 1_000_000))
    }
}
