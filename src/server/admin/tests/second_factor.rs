//! The second factor of accounts.

use futures_util::future::join_all;

use super::*;
use crate::audit::{self, AuditClass};

/// The admin ann with a second factor.
pub(super) struct Enrolled {
    pub(super) node: TestNode,
    pub(super) cookie: SecretToken,
    app: totp_rs::Totp,
    recovery_codes: Vec<SecretToken>,
}

impl Enrolled {
    pub(super) async fn start() -> Self {
        let (node, cookie) = TestNode::with_ann().await;
        let admin = &node.admin;
        let enrolment = admin.sign_in.enrolment(cookie.reveal(), "", "Portcullis").unwrap();
        let key = totp_rs::Secret::try_from_base32(enrolment.secret.expose()).unwrap();
        let app = totp_rs::Builder::new().with_secret(key).build().unwrap();
        let code = app.generate(BEGIN / 1000).to_string();
        let set = async |code: &str| {
            admin
                .sign_in
                .set_second_factor(cookie.reveal(), &enrolment.sealed, code)
                .await
        };
        assert_eq!(fields_at_fault(set(&code).await), ["password"]);
        admin
            .sign_in
            .confirm_password(cookie.reveal(), secret(PASSWORD))
            .await
            .unwrap();
        assert_eq!(fields_at_fault(set("wrong").await), ["code"]);
        let recovery_codes = set(&code).await.unwrap();
        Self {
            node,
            cookie,
            app,
            recovery_codes,
        }
    }

    fn code(&self) -> String {
        self.app.generate(self.node.clock.now().0 / 1000).to_string()
    }

    fn next_code(&self) -> String {
        self.node.clock.advance(Duration::from_secs(30));
        self.code()
    }

    async fn ticket(&self) -> SecretToken {
        match self
            .node
            .admin
            .sign_in
            .sign_in("ann", secret(PASSWORD), browser())
            .await
            .unwrap()
        {
            SignInStep::NeedsCode(ticket) => ticket,
            SignInStep::Session(_) => panic!("the password alone has opened a session"),
        }
    }

    async fn send(&self, ticket: &SecretToken, code: &str) -> Result<(), SignInError> {
        let cookie = self
            .node
            .admin
            .sign_in
            .sign_in_with_code(ticket.reveal(), code, &browser())
            .await?;
        assert!(self.node.is_open(&cookie));
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_code_works_once_even_if_it_is_sent_at_once_or_with_spaces() {
    let ann = Enrolled::start().await;
    let ticket = ann.ticket().await;
    assert!(!ann.node.is_open(&ticket));
    assert!(ann.send(&ticket, &ann.code()).await.is_err(), "the set-up has used it");
    for code in [ann.next_code(), ann.recovery_codes[0].reveal().to_owned()] {
        let spellings = [code.clone(), format!(" {code} "), code.replace('-', "").to_uppercase()];
        let results = join_all(spellings.iter().map(|code| ann.send(&ticket, code))).await;
        assert_eq!(results.iter().flatten().count(), 1, "{results:?}");
    }
    let factor = ann
        .node
        .admin
        .context
        .store
        .account("ann")
        .unwrap()
        .second_factor
        .clone()
        .unwrap();
    assert_eq!(factor.recovery_codes.len(), 9);
    assert!(!factor.secret.expose().contains(&ann.app.secret().to_base32()));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_five_guesses_are_answered_before_pauses_that_double() {
    let ann = Enrolled::start().await;
    let ticket = ann.ticket().await;
    let right = ann.next_code();
    let results = join_all((0..20).map(|_| ann.send(&ticket, "wrong"))).await;
    let answered = results.iter().filter(|result| **result == Err(SignInError::Wrong));
    assert_eq!(answered.count(), 5, "{results:?}");

    let pause = |seconds| {
        let retry_after = Duration::from_secs(seconds);
        Err(SignInError::TooMany { retry_after })
    };
    assert_eq!(ann.send(&ann.ticket().await, &right).await, pause(30));
    ann.node.clock.advance(Duration::from_secs(30));
    assert_eq!(ann.send(&ticket, "wrong").await, Err(SignInError::Wrong));
    assert_eq!(ann.send(&ticket, &ann.code()).await, pause(60));

    ann.send(&ticket, ann.recovery_codes[3].reveal()).await.unwrap();
    ann.send(&ticket, &ann.code()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_belongs_to_one_browser_and_one_password_for_five_minutes() {
    let ann = Enrolled::start().await;
    let admin = &ann.node.admin;
    let ticket = ann.ticket().await;
    let other = BrowserInfo {
        id: "other".into(),
        ..browser()
    };
    let refused = admin
        .sign_in
        .sign_in_with_code(ticket.reveal(), &ann.next_code(), &other)
        .await;
    assert_eq!(refused.unwrap_err(), SignInError::Expired);
    ann.node.clock.advance(Duration::from_secs(5 * 60));
    assert_eq!(ann.send(&ticket, &ann.code()).await, Err(SignInError::Expired));

    let ticket = ann.ticket().await;
    let patch = AccountPatch {
        role: None,
        password: Some(secret(PASSWORD)),
    };
    admin.operators.update_account(&call(), "ann", patch).await.unwrap();
    assert_eq!(ann.send(&ticket, &ann.code()).await, Err(SignInError::Expired));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invitation_keeps_the_second_factor_and_a_reset_removes_it() {
    let ann = Enrolled::start().await;
    let admin = &ann.node.admin;
    let invitation = admin.sign_in.invite_account(&call(), "ann", None, "").await.unwrap();
    let token = invitation.token.reveal();
    admin
        .sign_in
        .accept_invitation("ann", token, &secret(PASSWORD))
        .await
        .unwrap();
    assert!(!ann.node.is_open(&ann.cookie));
    ann.send(&ann.ticket().await, &ann.next_code()).await.unwrap();

    admin.sign_in.reset_second_factor(&call(), "ann").await.unwrap();
    assert!(admin.sign_in.sessions_of("ann").is_empty());
    assert!(ann.node.sign_in("ann", PASSWORD).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_audit_log_names_a_recovery_code_and_the_account_of_each_refused_code() {
    let ann = Enrolled::start().await;
    let ticket = ann.ticket().await;
    let audited = async |code: &str| {
        let mut seen = String::new();
        let sign_in = async {
            ann.send(&ticket, code).await.ok();
            audit::annotate(|event| seen = [&*event.actor, &event.name, &event.reason, &event.detail].join("|"));
        };
        let log = &ann.node.admin.context.audit;
        log.record_call(AuditClass::Change, Default::default(), sign_in).await;
        seen
    };
    assert_eq!(
        audited(ann.recovery_codes[0].reveal()).await,
        "ann|||with a recovery code"
    );
    assert_eq!(audited(&ann.code()).await, "|ann|USED_CODE|");
    assert_eq!(audited("wrong").await, "|ann|WRONG_CODE|");
    for _ in 0..10 {
        audited("wrong").await;
    }
    assert_eq!(audited("wrong").await, "|ann|TOO_MANY_ATTEMPTS|");
}
