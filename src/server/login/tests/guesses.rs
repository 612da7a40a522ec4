//! The limits on guesses where they meet chains, tenants, SCRAM and certificates.

use std::time::Duration;

use portcullis_model::auth::{NewUser, Reason, Timestamp};

use super::credentials::certificate;
use super::fleet::Database::{ByClientId, ByName, Certificates, DenyingBackend, IgnoringBackend, Scram};
use super::fleet::{Account, Device, Fleet};

/// Sends ten different passwords from as many networks, and returns the reasons.
async fn attack(fleet: &Fleet, account: &Account) -> Vec<Reason> {
    let mut reasons = Vec::new();
    for number in 1000..1010 {
        let attacker = account.device(number).with_password(number);
        reasons.push(fleet.connect(&attacker).await.unwrap_err().coarse());
    }
    reasons
}

#[tokio::test]
async fn guesses_in_one_namespace_lock_no_namesake_wherever_the_other_authenticator_stands() {
    for chain in [
        [ByName, DenyingBackend],
        [DenyingBackend, ByName],
        [IgnoringBackend, ByName],
        [ByClientId, ByName],
    ] {
        let fleet = Fleet::new(&chain).await;
        let [acme, zeta, global] = ["acme", "zeta", ""].map(|namespace| ByName.account(namespace, "meter"));
        for account in [&acme, &zeta, &global] {
            fleet.create(account).await;
        }
        assert_eq!(fleet.connect(&acme.device(0)).await, Ok(()));
        attack(&fleet, &acme).await;
        assert_eq!(fleet.connect(&acme.device(1)).await, Err(Reason::Locked), "{chain:?}");
        for device in [acme.device(0), zeta.device(2), global.device(3)] {
            assert_eq!(fleet.connect(&device).await, Ok(()), "{chain:?} {device:?}");
        }
    }
}

#[tokio::test]
async fn retired_devices_do_not_lock_a_user_name_that_the_whole_fleet_sends() {
    for first in [ByName, DenyingBackend, IgnoringBackend] {
        let fleet = Fleet::new(&[first, ByClientId]).await;
        let pump = ByClientId.account("", "pump");
        fleet.create(&pump).await;
        for number in 1..20 {
            let retired = ByClientId.account("", &format!("retired-{number}")).device(number);
            assert!(fleet.connect(&retired.with_password(number)).await.is_err());
        }
        assert_eq!(fleet.connect(&pump.device(0)).await, Ok(()), "{first:?}");
    }
}

#[tokio::test]
async fn a_certificate_gets_past_a_locked_name_that_has_no_password() {
    for first in [ByName, IgnoringBackend] {
        let fleet = Fleet::new(&[first, Certificates]).await;
        let gateway = first.account("", "gateway");
        assert_eq!(attack(&fleet, &gateway).await.pop(), Some(Reason::Locked));
        let device = Device {
            certificate: certificate("gateway"),
            ..gateway.device(0)
        };
        assert_eq!(fleet.connect(&device).await, Ok(()), "{first:?}");
    }
}

#[tokio::test]
async fn a_right_password_or_proof_is_no_guess_whatever_else_denies_the_login() {
    let obstacles: [fn(&mut NewUser); 3] = [
        |user| user.disabled = true,
        |user| user.expires_at = Some(Timestamp(1)),
        |user| user.client_id = "another".to_owned(),
    ];
    let fleet = Fleet::new(&[IgnoringBackend, ByName, Scram]).await;
    for database in [ByName, Scram] {
        let account = database.account("", "ada");
        for obstacle in obstacles {
            fleet.store(&account, obstacle).await;
            assert!(fleet.connect(&account.device(0)).await.is_err());
        }
    }
    assert_eq!(fleet.node.caches.guesses.counts(Default::default()).guesses, 0);
}

#[tokio::test]
async fn a_name_without_a_user_is_locked_like_a_user_until_it_gets_one() {
    for database in [ByName, Scram] {
        let fleet = Fleet::new(&[database]).await;
        let [ada, bob] = ["ada", "bob"].map(|name| database.account("", name));
        fleet.create(&ada).await;
        let reasons = attack(&fleet, &ada).await;
        assert_eq!(reasons.last(), Some(&Reason::Locked));
        assert_eq!(attack(&fleet, &bob).await, reasons);
        for spelling in ["ADA", "BOB"] {
            assert_eq!(
                attack(&fleet, &database.account("", spelling)).await,
                reasons,
                "{spelling}"
            );
        }
        fleet.create(&bob).await;
        assert_eq!(fleet.connect(&bob.device(0)).await, Ok(()));
    }
}

#[tokio::test]
async fn other_namespaces_and_client_ids_earn_no_further_requests_to_a_backend() {
    for backend in [DenyingBackend, IgnoringBackend] {
        let fleet = Fleet::new(&[backend, ByClientId]).await;
        let admin = backend.account("", "admin");
        fleet.create(&admin).await;
        let earlier = fleet.backend_requests();
        for number in 0..150 {
            let mut attacker = admin.device(number).with_password(number);
            attacker.namespace = format!("tenant-{number}");
            assert!(fleet.connect(&attacker).await.is_err());
            fleet.node.clock.advance(Duration::from_secs(60));
        }
        assert_eq!(fleet.backend_requests() - earlier, 90, "{backend:?}");
    }
}

#[tokio::test]
async fn a_locked_backend_that_is_asked_for_a_later_user_reveals_nothing_and_admits_no_client() {
    let fleet = Fleet::new(&[IgnoringBackend, ByClientId]).await;
    let admin = IgnoringBackend.account("", "admin");
    let pump = ByClientId.account("", "pump");
    fleet.create(&admin).await;
    let other_password = portcullis_model::auth::PasswordRecord::new(portcullis_hash::hash_generated(b"another"));
    fleet.store(&pump, |user| user.password = other_password).await;
    attack(&fleet, &admin).await;
    let lucky = Device {
        client_id: pump.name.clone(),
        ..admin.device(0)
    };
    assert_eq!(fleet.connect(&lucky).await, Err(Reason::BadUsernameOrPassword));
    assert_eq!(
        fleet.connect(&lucky.with_password("wrong")).await,
        Err(Reason::BadUsernameOrPassword)
    );

    // The backend knows this client, so the later user with the same password must not lend it other rights.
    fleet.create(&pump).await;
    assert_eq!(fleet.connect(&lucky).await, Err(Reason::Locked));
}
