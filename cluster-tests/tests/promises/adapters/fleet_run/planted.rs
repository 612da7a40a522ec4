//! Builds the plugin with a fault, and shows that the check for that kind of fault finds it.

use anyhow::Result;

use super::checks::Findings;
use super::settings::Settings;
use super::site::Access;
use super::{Plan, run};
use crate::adapters::changed_plugin::SourceChange;

impl SourceChange {
    async fn findings(&self) -> Result<Findings> {
        let folder = self.build()?;
        let plan = Plan {
            length: std::time::Duration::from_secs(60),
            seed: 1,
            settings: Settings::default(),
        };
        run(plan, Access::PluginAt(folder.path().join("portcullis.so"))).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cluster-tests/fleet` runs it"]
async fn a_list_that_denies_nothing_is_found() -> Result<()> {
    let fault = SourceChange {
        file: "matcher.h",
        old: "if (*line == '+') {",
        new: "if (*line != '?') {",
    };
    assert!(!fault.findings().await?.wrong_allows.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cluster-tests/fleet` runs it"]
async fn a_session_that_queues_nothing_without_its_list_is_found() -> Result<()> {
    let fault = SourceChange {
        file: "topics.c",
        old: "note_unlisted_delivery(plugin, event, false);",
        new: "return MOSQ_ERR_ACL_DENIED;",
    };
    assert!(!fault.findings().await?.losses.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cluster-tests/fleet` runs it"]
async fn a_disconnect_that_removes_subscriptions_is_found() -> Result<()> {
    let fault = SourceChange {
        file: "disconnects.c",
        old: "if (!is_share(filter)) {\n        return true;",
        new: "if (!is_share(filter)) {\n        return false;",
    };
    assert!(!fault.findings().await?.absences.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cluster-tests/fleet` runs it"]
async fn a_readmission_that_outlasts_a_ban_is_found() -> Result<()> {
    let fault = SourceChange {
        file: "leases.c",
        old: "i < origin->bucket_count;",
        new: "i < 0;",
    };
    assert!(!fault.findings().await?.receipts.later_logins.is_empty());
    Ok(())
}
