//! Sessions of operators in the dashboard: find, renew and end them.

use std::sync::Arc;
use std::time::Duration;

use portcullis_model::auth::Timestamp;
use portcullis_store::{AccountRecord, NewSession, SecretHash, SessionRecord, WriteOptions, command};

use super::service::SignInService;
use crate::admin::access::caller::Caller;
use crate::admin::access::{Call, Operation, op};
use crate::admin::error::AdminError;
use crate::admin::tokens::token_hash;

/// A session that is used is renewed after this time at the latest.
const MAX_RENEWAL_INTERVAL: Duration = Duration::from_secs(5 * 60);
const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(3600);
/// A session that is used is renewed at least this often within its idle timeout.
const RENEWALS_PER_TIMEOUT: u32 = 4;
const MAX_AGENT_CHARS: usize = 200;
const MAX_ADDRESS_CHARS: usize = 64;

/// The browser of an operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrowserInfo {
    /// IP address without a port.
    pub address: String,
    /// The `User-Agent` header.
    pub agent: String,
    /// A random cookie from its last sign-in, or a new one. With it, wrong passwords of others do not lock the browser out.
    pub id: String,
}

impl BrowserInfo {
    pub(crate) fn session(&self, hash: SecretHash) -> NewSession {
        NewSession {
            hash,
            address: printable(&self.address, MAX_ADDRESS_CHARS),
            agent: printable(&self.agent, MAX_AGENT_CHARS),
        }
    }
}

/// Removes control characters, because this text is shown on pages and in logs.
fn printable(text: &str, max_chars: usize) -> String {
    text.chars().filter(|c| !c.is_control()).take(max_chars).collect()
}

/// An operator who is signed in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorSession {
    pub account: Arc<AccountRecord>,
    /// The ID has 16 hexadecimal digits, and is no secret.
    pub session_id: String,
    pub opened_at: Timestamp,
    /// When the session ends if it is not used.
    pub expires_at: Timestamp,
    /// The account must set up a second factor before it can do anything else.
    pub lacks_second_factor: bool,
}

impl OperatorSession {
    pub fn caller(&self) -> Caller {
        let mut caller = Caller::account(self.account.name.clone(), self.account.role);
        caller.scope.namespace.clone_from(&self.account.namespace);
        caller
    }
}

pub(crate) fn session_ended() -> AdminError {
    AdminError::Precondition("the session has ended: sign in again".into())
}

impl SignInService {
    /// The session of a cookie. Reads memory only: without a quorum, sessions work until they time out.
    pub fn session(&self, cookie: &str) -> Option<OperatorSession> {
        let session = self.find_session(cookie)?;
        let account = self.context.store.account(&session.account)?;
        let has_only_password = account.provider.is_none() && account.second_factor.is_none();
        Some(OperatorSession {
            lacks_second_factor: has_only_password && self.context.store.requires_second_factor(),
            account,
            session_id: session.id(),
            opened_at: session.opened_at,
            expires_at: session.ends_at(&self.context.store.settings()),
        })
    }

    pub(crate) fn find_session(&self, cookie: &str) -> Option<Arc<SessionRecord>> {
        let session = self.context.store.session(&token_hash("", cookie)?)?;
        self.is_session_open(&session).then_some(session)
    }

    /// A session that a wrong clock has dated in the future would not end before that date.
    fn is_session_open(&self, session: &SessionRecord) -> bool {
        let now = self.context.clock.now();
        session.is_open(&self.context.store.settings(), now) && session.renewed_at <= now.plus(MAX_CLOCK_DIFFERENCE)
    }

    /// The open sessions of an account, the newest first.
    pub(crate) fn sessions_of(&self, account: &str) -> Vec<Arc<SessionRecord>> {
        let mut sessions = self.context.store.sessions_of(account);
        sessions.retain(|session| self.is_session_open(session));
        sessions
    }

    /// Extends the session in the background if it is due. Without a quorum this fails, and the next request tries again.
    pub fn renew(&self, cookie: &str) {
        let Some(session) = self.find_session(cookie).filter(|session| self.is_renewal_due(session)) else {
            return;
        };
        let renewals = Arc::clone(&self.renewals);
        if !renewals.lock().insert(session.hash) {
            return;
        }
        let service = self.clone();
        tokio::spawn(async move {
            let command = command::RenewSession {
                account: session.account.clone(),
                hash: session.hash,
            };
            if let Err(error) = service
                .context
                .write(&WriteOptions::by(&session.account), command)
                .await
            {
                tracing::debug!(account = session.account, %error, "session not renewed");
            }
            renewals.lock().remove(&session.hash);
        });
    }

    fn is_renewal_due(&self, session: &SessionRecord) -> bool {
        let timeout = self.context.store.settings().session_idle;
        let interval = (timeout / RENEWALS_PER_TIMEOUT).min(MAX_RENEWAL_INTERVAL);
        let age = self.context.clock.now().0.saturating_sub(session.renewed_at.0);
        Duration::from_millis(age) >= interval
    }

    /// Ends the session of a cookie. It is no error if it has ended already.
    pub async fn sign_out(&self, cookie: &str) -> Result<(), AdminError> {
        let session = token_hash("", cookie).and_then(|hash| self.context.store.session(&hash));
        let Some(session) = session else { return Ok(()) };
        self.write_end(&WriteOptions::by(&session.account), &session).await?;
        tracing::info!(account = session.account, address = session.address, "signed out");
        Ok(())
    }

    /// Ends a session of the account that this cookie is signed in to.
    pub async fn end_session(&self, cookie: &str, session_id: &str) -> Result<(), AdminError> {
        let own = self.find_session(cookie).ok_or_else(session_ended)?;
        let account = own.account.as_str();
        let options = &WriteOptions::by(&own.account);
        let mut sessions = self.sessions_of(account).into_iter();
        let session = sessions.find(|session| session.id() == session_id);
        let session = session.ok_or_else(|| AdminError::not_found("session", session_id))?;
        self.write_end(options, &session).await?;
        tracing::info!(
            account,
            address = session.address,
            by = options.by.name(),
            "session ended"
        );
        Ok(())
    }

    async fn write_end(&self, options: &WriteOptions, session: &SessionRecord) -> Result<(), AdminError> {
        let command = command::EndSession {
            account: session.account.clone(),
            hash: session.hash,
        };
        self.context.write(options, command).await.map(drop)
    }

    /// Ends all other sessions of the account that this cookie is signed in to.
    pub async fn end_other_sessions(&self, cookie: &str) -> Result<(), AdminError> {
        let session = self.find_session(cookie).ok_or_else(session_ended)?;
        let options = &WriteOptions::by(&session.account);
        let command = command::EndOtherSessions {
            account: session.account.clone(),
            kept: session.hash,
        };
        self.context.write(options, command).await?;
        tracing::info!(
            account = session.account,
            by = options.by.name(),
            "other sessions ended"
        );
        Ok(())
    }

    /// The number of open sessions, for any call that returns the account.
    pub fn count_sessions<O: Operation>(&self, call: &Call<O>, account: &str) -> usize {
        self.context
            .require_also(call, op::ListAccounts)
            .map_or(0, |()| self.sessions_of(account).len())
    }
}

#[cfg(test)]
mod tests {
    use super::BrowserInfo;

    #[test]
    fn browser_details_are_stored_short_and_without_control_characters() {
        let browser = BrowserInfo {
            id: String::new(),
            address: "10.0.0.1".into(),
            agent: format!("a\u{1b}[31m\n{}", "é".repeat(300)),
        };
        let session = browser.session([0; 32]);
        assert_eq!(session.agent, format!("a[31m{}", "é".repeat(195)));
        assert_eq!(session.address, "10.0.0.1");
    }
}
