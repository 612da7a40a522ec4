//! `--password-length`, and the fields of a request that it sets.

use clap::Args;
use portcullis_client::Client;
use portcullis_client::pb::v1::NewPassword;
use portcullis_hash::PasswordLength;

use crate::cli::legacy::lacks_preview;

#[derive(Args, Clone, Copy, Debug)]
pub(super) struct LengthOption {
    /// Characters of a generated password, 12 to 32; below 26 it gets a slow hash [default: 32]
    #[arg(long, value_name = "N")]
    password_length: Option<PasswordLength>,
}

impl LengthOption {
    pub(super) fn length(self) -> PasswordLength {
        self.password_length.unwrap_or_default()
    }

    /// Sets either `generate` or `generate_length`, or neither.
    pub(super) fn request(self, generates: bool) -> NewPassword {
        NewPassword {
            generate: generates && self.password_length.is_none(),
            generate_length: self.password_length.map_or(0, PasswordLength::letters),
            ..NewPassword::default()
        }
    }

    /// An older node would refuse the request with a misleading reason.
    pub(super) async fn check_node(self, client: &Client) -> anyhow::Result<()> {
        if self.password_length.is_some() && lacks_preview(client).await {
            anyhow::bail!("this node is too old for --password-length. Upgrade it.");
        }
        Ok(())
    }
}
