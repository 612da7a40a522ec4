//! Reads the revocations that concern one caller, with the names under which its clients are connected.

use std::collections::BTreeSet;
use std::time::Duration;

use portcullis_cluster::{Freshness, ReadRequirement};
use portcullis_model::auth::{ClientSelector, Timestamp, UserKey, UserName, UserOwner};
use portcullis_store::{Revocation, RevocationCause, Revoked};

use super::service::{LoginError, LoginService};

const PAGE: usize = 500;
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The position of a reader. It is all that a node keeps for it, so a slow reader costs nothing.
#[derive(Clone, Debug, Default)]
pub struct RevocationFeed {
    /// The revision that the reader has seen. Without one, the feed begins now.
    pub after: Option<u64>,
    pub only_chain: Option<String>,
    pub only_namespace: Option<String>,
}

/// Clients that must be disconnected.
#[derive(Clone, Debug)]
pub struct ClientRevocation {
    pub revision: u64,
    pub at: Timestamp,
    pub cause: RevocationCause,
    /// The parts of the key that do not apply to the revocation are empty.
    pub user: UserKey,
    pub namespace: String,
    /// Without a selector, any client can be meant.
    pub clients: Option<ClientSelector>,
}

#[derive(Clone, Debug)]
pub struct RevocationNews {
    pub revocations: Vec<ClientRevocation>,
    /// The next call continues after this revision.
    pub revision: u64,
    pub check_everybody: bool,
    pub has_more: bool,
    pub freshness: Freshness,
}

/// What one stored revocation means. Each of its `clients` becomes a [`ClientRevocation`].
struct AffectedClients {
    user: UserKey,
    namespace: String,
    clients: Vec<Option<ClientSelector>>,
}

impl LoginService {
    /// Reads the next revocations, and advances the feed. Does not wait for new ones.
    pub async fn read_revocations(&self, feed: &mut RevocationFeed) -> Result<RevocationNews, LoginError> {
        // This node lags, or all nodes have gone back to older disks and count their revisions again. A quorum tells which.
        let linearizable = feed.after > Some(self.cluster.freshness().revision);
        let requirement = ReadRequirement {
            linearizable,
            min_revision: 0,
        };
        let freshness = self.wait_until_fresh(requirement, READ_TIMEOUT).await?;
        let is_known = |after: &u64| *after <= freshness.revision && !self.store.is_lost_revision(*after);
        let after = feed.after.filter(is_known);
        let page = self.store.revocations_after(after.unwrap_or(freshness.revision), PAGE);
        feed.after = Some(page.revision);
        let mut news = RevocationNews {
            revocations: Vec::new(),
            revision: page.revision,
            check_everybody: after.is_none_or(|after| self.can_have_missed_clock_jump(after))
                || page.after_gap.is_some(),
            has_more: page.revocations.len() >= PAGE,
            freshness,
        };
        for revocation in page.revocations {
            self.add_revocation(feed, revocation, &mut news);
        }
        Ok(news)
    }

    fn add_revocation(&self, feed: &RevocationFeed, revocation: Revocation, news: &mut RevocationNews) {
        let Revocation {
            revision,
            at,
            cause,
            revoked,
        } = revocation;
        // Released readers do not know this cause.
        if cause == RevocationCause::LoginsEnded {
            news.check_everybody = true;
            return;
        }
        let AffectedClients {
            user,
            namespace,
            clients,
        } = match revoked {
            // The next revocation covers them all.
            Revoked::User(_)
                if matches!(
                    cause,
                    RevocationCause::AuthenticatorDeleted | RevocationCause::NamespaceDeleted
                ) =>
            {
                return;
            }
            Revoked::User(user) => AffectedClients {
                namespace: user.owner().namespace().to_owned(),
                clients: self.sent_names(&user),
                user,
            },
            Revoked::Owner(owner) => AffectedClients {
                user: owner.user(""),
                namespace: owner.namespace().to_owned(),
                clients: vec![None],
            },
            Revoked::Ban { namespace, subject } => {
                let separators = self.authenticators.namespace_separators();
                let is_name = !matches!(subject, ClientSelector::Network(_));
                // The name can stand behind that of any namespace.
                news.check_everybody |= is_name && namespace.is_empty() && !separators.is_empty();
                // A broker lists a client under one of its IDs, and the ban can name the other.
                news.check_everybody |= matches!(subject, ClientSelector::ClientId(_)) && self.can_replace_client_ids();
                let clients = banned_names(&namespace, subject, &separators);
                AffectedClients {
                    user: UserOwner::default().user(""),
                    namespace,
                    clients,
                }
            }
        };
        if feed
            .only_chain
            .as_ref()
            .is_some_and(|chain| !user.chain.is_empty() && user.chain != *chain)
        {
            return;
        }
        if feed.only_namespace.as_ref().is_some_and(|own| *own != namespace) {
            // The revocation applies in every namespace, but its names are not this caller's business.
            news.check_everybody |= namespace.is_empty() && user.user_id.is_empty();
            return;
        }
        news.check_everybody |= clients.contains(&None);
        news.revocations
            .extend(clients.into_iter().map(|clients| ClientRevocation {
                revision,
                at,
                cause,
                user: user.clone(),
                namespace: namespace.clone(),
                clients,
            }));
    }

    fn can_replace_client_ids(&self) -> bool {
        let chains = self.authenticators.chains().all();
        let mut links = chains.iter().flat_map(|chain| &chain.links);
        links.any(|link| link.users.is_none() && link.anonymous.is_none())
    }

    /// The names that the clients of a user can have sent.
    fn sent_names(&self, user: &UserKey) -> Vec<Option<ClientSelector>> {
        let chain = self.authenticators.chain(&user.chain);
        let owner = user.owner();
        let link = chain.links.iter().find(|link| link.id == owner.authenticator_id());
        let source = link.and_then(|link| link.users).unwrap_or_default();
        let mut names = Vec::new();
        if let Some(separator) = source.separator
            && !owner.namespace().is_empty()
        {
            let name = UserName {
                namespace: owner.namespace(),
                user_id: &user.user_id,
            };
            names.push(Some(source.id_type.select(name.whole(separator))));
        }
        names.push(Some(source.id_type.select(user.user_id.clone())));
        names
    }
}

/// The names that the clients of a ban can have sent.
fn banned_names(namespace: &str, subject: ClientSelector, separators: &BTreeSet<char>) -> Vec<Option<ClientSelector>> {
    let whole = |user_id: &str, separator: &char| UserName { namespace, user_id }.whole(*separator);
    let with_prefix = |separator: &char| match &subject {
        _ if namespace.is_empty() => None,
        ClientSelector::Username(name) => Some(ClientSelector::Username(whole(name, separator))),
        ClientSelector::ClientId(id) => Some(ClientSelector::ClientId(whole(id, separator))),
        ClientSelector::Network(_) => None,
    };
    let mut names: Vec<_> = separators.iter().filter_map(with_prefix).map(Some).collect();
    names.push(Some(subject));
    names
}
