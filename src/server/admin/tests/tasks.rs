//! Background tasks that fail.

use std::sync::atomic::{AtomicU32, Ordering};

use portcullis_client::pb::v1::finding::Severity;
use portcullis_model::tasks::supervise;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn doctor_names_a_task_that_panicked_but_not_its_message() {
    let ((node, _), runs) = (TestNode::start().await, AtomicU32::new(0));
    let task = |()| async { assert!(runs.fetch_add(1, Ordering::Relaxed) == 2, "the password is hunter2") };
    supervise("fragile", (), task).await;
    let mut findings = node.admin.diagnosis.diagnose().into_iter();
    let finding = findings.find(|finding| finding.found.contains("`fragile`")).unwrap();
    assert_eq!((&*finding.check, &*finding.about), ("tasks", "node 1"));
    assert_eq!(finding.severity(), Severity::Warning);
    assert!(finding.found.ends_with("(2 in all): panicked"), "{finding:?}");
}
