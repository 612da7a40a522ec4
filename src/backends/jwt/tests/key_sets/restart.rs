//! A fetch that panics.

use std::sync::atomic::{AtomicBool, Ordering};

use portcullis_model::auth::{Clock, Timestamp};

use super::*;

/// Panics once after the flag is set.
struct BreakingClock(Arc<TestClock>, AtomicBool);

impl Clock for BreakingClock {
    fn now(&self) -> Timestamp {
        assert!(!self.1.swap(false, Ordering::Relaxed), "the clock breaks");
        self.0.now()
    }

    fn instant(&self) -> portcullis_model::auth::Instant {
        self.0.instant()
    }
}

#[tokio::test]
async fn keys_are_fetched_again_after_a_panic() {
    let issuer = JwksServer::start(set(&["rsa"], "1")).await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let clock = Arc::new(TestClock::at(NOW * 1000));
    let breaking = Arc::new(BreakingClock(clock.clone(), AtomicBool::new(false)));
    let mut context = context(&clock, dir.path());
    context.clock = breaking.clone();
    let settings = fields::read::<JwtSettings>(&settings(&issuer, json!({}))).ok().unwrap();
    let provider = Box::new(settings).open(&AuthenticatorKey::default(), &context).unwrap();
    // The first fetch has not begun, because this test has one thread.
    breaking.1.store(true, Ordering::Relaxed);

    let fixture = Fixture { clock, provider };
    health_when(&fixture, |health| health.status == ProviderStatus::Connected).await;
    assert_eq!(issuer.requests().len(), 2);
    issuer.answer(set(&["rsa", "rsa-next"], "2"));
    assert_eq!(fixture.says(&library_tokens().next_token()).await, "allow");
}
