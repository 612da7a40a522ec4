//! Builds the plugin with a fault, and shows that the check for that kind of fault finds it.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use cluster_tests::manual::in_repository;
use tempfile::TempDir;

use super::checks::Findings;
use super::settings::Settings;
use super::site::Access;
use super::{Plan, run};

/// A change of the plugin's source.
struct PlantedFault {
    file: &'static str,
    right: &'static str,
    wrong: &'static str,
}

impl PlantedFault {
    fn build(&self) -> Result<TempDir> {
        let folder = tempfile::tempdir()?;
        for entry in fs::read_dir(in_repository("deploy/mosquitto"))? {
            let entry = entry?;
            fs::copy(entry.path(), folder.path().join(entry.file_name()))?;
        }
        let file = folder.path().join(self.file);
        let source = fs::read_to_string(&file)?;
        ensure!(
            source.contains(self.right),
            "{} no longer has `{}`",
            self.file,
            self.right
        );
        fs::write(file, source.replacen(self.right, self.wrong, 1))?;
        let built = Command::new("make")
            .args(["--silent", "-B", "-C"])
            .arg(folder.path())
            .status()?;
        ensure!(built.success(), "the plugin does not build");
        Ok(folder)
    }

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
    let fault = PlantedFault {
        file: "matcher.h",
        right: "if (*line == '+') {",
        wrong: "if (*line != '?') {",
    };
    assert!(!fault.findings().await?.wrong_allows.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cluster-tests/fleet` runs it"]
async fn a_session_that_queues_nothing_without_its_list_is_found() -> Result<()> {
    let fault = PlantedFault {
        file: "topics.c",
        right: "note_unlisted_delivery(plugin, event, false);",
        wrong: "return MOSQ_ERR_ACL_DENIED;",
    };
    assert!(!fault.findings().await?.losses.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cluster-tests/fleet` runs it"]
async fn a_disconnect_that_removes_subscriptions_is_found() -> Result<()> {
    let fault = PlantedFault {
        file: "disconnects.c",
        right: "if (!is_share(filter)) {\n        return true;",
        wrong: "if (!is_share(filter)) {\n        return false;",
    };
    assert!(!fault.findings().await?.absences.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cluster-tests/fleet` runs it"]
async fn a_readmission_that_outlasts_a_ban_is_found() -> Result<()> {
    let fault = PlantedFault {
        file: "leases.c",
        right: "i < origin->bucket_count;",
        wrong: "i < 0;",
    };
    assert!(!fault.findings().await?.receipts.later_logins.is_empty());
    Ok(())
}
