//! Asks on a terminal before a change deletes users, cuts off clients or lets every client in.

use anyhow::ensure;
use clap::Args;
use portcullis_client::Client;
use portcullis_client::pb::v1::PreviewRequest;
use portcullis_client::pb::v1::preview_request::Change;
use tonic::Code;

use super::input::{can_ask, confirm};
use super::output::warn;

#[derive(Args, Clone, Copy, Debug)]
pub(in crate::cli) struct Confirmation {
    /// Do not ask for a confirmation
    #[arg(long)]
    pub(in crate::cli) yes: bool,
}

impl Confirmation {
    pub(in crate::cli) fn will_ask(self) -> bool {
        !self.yes && can_ask()
    }

    /// Shows the consequences, if there are any. Fails if the user does not accept them.
    pub(in crate::cli) fn accept(self, consequences: &[String]) -> anyhow::Result<()> {
        warn(consequences);
        ensure!(
            consequences.is_empty() || self.yes || confirm("Continue?")?,
            "cancelled; nothing was changed"
        );
        Ok(())
    }

    /// Asks if the node warns about a change. A script is not asked, and gets the warnings with the response.
    pub(in crate::cli) async fn accept_change(
        self,
        client: &Client,
        change: Change,
    ) -> anyhow::Result<AcceptedWarnings> {
        let mut warnings = Vec::new();
        if self.will_ask() {
            warnings = preview(client, change).await?;
            self.accept(&warnings)?;
        }
        Ok(AcceptedWarnings(warnings))
    }
}

#[derive(Default)]
pub(in crate::cli) struct AcceptedWarnings(Vec<String>);

impl AcceptedWarnings {
    /// Shows the warnings of the response that the operator has not seen yet.
    pub(in crate::cli) fn warn_of_others(&self, warnings: &[String]) {
        warn(warnings.iter().filter(|warning| !self.0.contains(warning)));
    }
}

/// Returns the warnings about the clients that a change would cut off or let in.
pub(in crate::cli) async fn preview(client: &Client, change: Change) -> anyhow::Result<Vec<String>> {
    let request = PreviewRequest { change: Some(change) };
    match client.configuration().preview(request).await {
        Err(error) if error.code() == Code::Unimplemented => Ok(vec![
            "This node is too old to say which clients the change cuts off or lets in.".to_owned(),
        ]),
        response => Ok(response?.into_inner().warnings),
    }
}
