//! Trying the next secret of a file harms nothing.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use portcullis_model::auth::{AuthenticatorRecord, LoginOutcome};
use serde_json::json;
use tempfile::TempDir;

use super::{TestNode, node_in, record};
use crate::testing::auth_server::{AuthServer, Reply, Request};

/// A node whose service accepts the token `first`, and whose file has `second` by now.
struct WaitingSecret {
    node: TestNode,
    service: AuthServer,
    refusals: Arc<AtomicUsize>,
    dir: TempDir,
}

fn accepting(token: &'static str, refusals: &Arc<AtomicUsize>) -> impl Fn(&Request) -> Reply + use<> {
    let refusals = Arc::clone(refusals);
    move |request| {
        if request.header("authorization") == token {
            return Reply::status("204 No Content");
        }
        refusals.fetch_add(1, Ordering::Relaxed);
        Reply::status("401 Unauthorized")
    }
}

fn http(service: &AuthServer, pool_size: u32) -> AuthenticatorRecord {
    let settings = json!({
        "method": "post", "url": service.url(), "headers": {"authorization": "file:token"}, "body": {"name": "${username}"},
        "pool_size": pool_size,
    });
    AuthenticatorRecord {
        backend: "http".to_owned(),
        settings: settings.to_string(),
        ..record("global", "http")
    }
}

impl WaitingSecret {
    async fn start() -> Self {
        let refusals = Arc::default();
        let service = AuthServer::start(accepting("first", &refusals)).await.unwrap();
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("token"), "first").unwrap();
        let node = node_in(dir.path().into(), vec![http(&service, 8)]);
        node.wait_until_open().await;
        fs::write(dir.path().join("token"), "second").unwrap();
        Self {
            node,
            service,
            refusals,
            dir,
        }
    }

    async fn is_accepted(&self) -> bool {
        let before = self.refusals.load(Ordering::Relaxed);
        matches!(self.node.login().await, LoginOutcome::Allow(_)) && self.refusals.load(Ordering::Relaxed) == before
    }
}

#[tokio::test]
async fn a_refused_secret_is_tried_again_only_when_the_old_one_fails_or_the_file_changes() {
    let waiting = WaitingSecret::start().await;
    let refusals_after_round = async || {
        waiting.node.reconciler.reopen().await;
        waiting.refusals.load(Ordering::Relaxed)
    };
    let of_first_trial = refusals_after_round().await;
    assert!(of_first_trial > 0);
    for _ in 0..5 {
        assert_eq!(refusals_after_round().await, of_first_trial);
    }
    fs::write(waiting.dir.path().join("token"), "third").unwrap();
    assert!(refusals_after_round().await > of_first_trial);

    waiting.service.decide(accepting("third", &waiting.refusals));
    waiting.node.reconciler.reopen().await;
    assert!(waiting.is_accepted().await);
}

#[tokio::test]
async fn a_change_of_another_setting_keeps_the_secret_that_works() {
    let waiting = WaitingSecret::start().await;
    let changed = http(&waiting.service, 4);
    let disabled = AuthenticatorRecord {
        enabled: false,
        ..changed.clone()
    };
    for record in [changed.clone(), disabled, changed] {
        waiting.node.store(vec![record]);
        waiting.node.wait_until_open().await;
    }
    assert!(waiting.is_accepted().await);

    let other_service = AuthServer::start(accepting("second", &waiting.refusals)).await.unwrap();
    waiting.node.store(vec![http(&other_service, 4)]);
    assert!(waiting.is_accepted().await, "another server gets the present content");
}
