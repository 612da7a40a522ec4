//! Reads a name such as `acme:bob` as a login does: where the authenticator has a separator, it is the user `bob` of the namespace `acme`.

use std::fmt;

use portcullis_backends::user_source;
use portcullis_model::auth::{
    AuthenticatorFeed as _, UserDirectory as _, UserKey, UserOwner, is_separator, namespace_error,
};
use portcullis_store::{Store, WriteOptions};

use super::service::DirectoryService;
use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;

/// Reads the names that an operator gives for the users of an authenticator with a separator.
#[derive(Clone)]
pub struct PrefixReader {
    store: Store,
    /// The owner has the namespace that the operator has chosen, if any.
    owner: UserOwner,
    separator: char,
}

impl fmt::Debug for PrefixReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PrefixReader").field(&self.separator).finish()
    }
}

impl PrefixReader {
    /// The user in the namespace with which a name begins. `None` if a login would take the name as a whole, also after that user is created.
    pub(crate) fn claimed(&self, name: &str) -> Option<UserKey> {
        let (namespace, user_id) = name.split_once(self.separator)?;
        let chosen = self.owner.namespace();
        if namespace_error(namespace).is_some() || (!chosen.is_empty() && chosen != namespace) {
            return None;
        }
        let claimed = self.owner.in_namespace(namespace);
        // Logins fall back to such users, and the first user of that namespace would lock them out.
        let is_start_of_whole_names = chosen.is_empty()
            && !self.store.has_users(claimed.chain(), claimed.stored_id())
            && self
                .store
                .has_user_with_prefix(&self.owner, &format!("{namespace}{}", self.separator));
        if is_start_of_whole_names {
            return None;
        }
        Some(claimed.user(user_id))
    }

    /// The user that an operator means, who may exist. Earlier releases have stored such names as a whole, so a name can mean two users.
    pub(crate) fn existing(&self, name: &str) -> Result<UserKey, AdminError> {
        let exists = |key: &UserKey| {
            self.store
                .connected_user(&key.chain, &key.authenticator, &key.user_id)
                .is_some()
        };
        let whole = self.owner.user(name);
        if let Some(escaped) = name.strip_prefix(self.separator).map(|name| self.owner.user(name))
            && !exists(&whole)
            && exists(&escaped)
            && self.claimed(&escaped.user_id).is_some()
        {
            return Ok(escaped);
        }
        match self.claimed(name).filter(|claimed| !claimed.user_id.is_empty()) {
            Some(claimed) if !exists(&whole) => Ok(claimed),
            Some(claimed) if exists(&claimed) => {
                let why = format!(
                    "can mean two users. Logins find `{}` of the namespace `{}`: give these separately. \
                     For the other one, which cannot log in, write `{}{name}`",
                    claimed.user_id,
                    claimed.owner().namespace(),
                    self.separator
                );
                Err(AdminError::invalid("user_id", why))
            }
            _ => Ok(whole),
        }
    }
}

impl DirectoryService {
    /// `None` if the authenticator has no separator.
    pub(crate) fn prefix_reader(&self, owner: &UserOwner) -> Option<PrefixReader> {
        let record = self.context.store.authenticator(&owner.authenticator())?;
        // Faster than reading all settings.
        if !record.settings.contains("namespace_separator") {
            return None;
        }
        Some(PrefixReader {
            store: self.context.store.clone(),
            owner: owner.clone(),
            separator: user_source(&record)?.separator?,
        })
    }

    /// The user in the namespace with which a name begins. Its ID is empty if the name ends with the separator.
    pub(crate) fn claimed_user(&self, owner: &UserOwner, name: &str) -> Option<UserKey> {
        self.prefix_reader_for(owner, name)?.claimed(name)
    }

    /// The user at the first authenticator that reads a namespace in this name. Searches one chain, or all.
    pub(crate) fn claimed_user_in(&self, chain: Option<&str>, namespace: &str, name: &str) -> Option<UserKey> {
        if !can_have_separator(name) {
            return None;
        }
        let records = self.context.store.authenticators();
        let mut of_chain = records
            .iter()
            .filter(|record| chain.is_none_or(|chain| chain == record.key.chain));
        let claimed = of_chain.find_map(|record| self.claimed_user(&UserOwner::new(&record.key, namespace), name));
        claimed.filter(|claimed| !claimed.user_id.is_empty())
    }

    /// The user that an operator means by this name, as this node has it.
    pub(crate) fn meant_user(&self, owner: &UserOwner, name: &str) -> Result<UserKey, AdminError> {
        match self.prefix_reader_for(owner, name) {
            Some(reader) => reader.existing(name),
            None => Ok(owner.user(name)),
        }
    }

    /// This node may lack the users that decide how a name is read.
    pub(crate) async fn catch_up_for_prefixes(
        &self,
        owner: &UserOwner,
        name: &str,
        purpose: ReadFor,
    ) -> Result<(), AdminError> {
        if self
            .prefix_reader_for(owner, name)
            .is_some_and(|reader| name.contains(reader.separator))
        {
            self.context.ensure_linearizable(purpose).await?;
        }
        Ok(())
    }

    fn prefix_reader_for(&self, owner: &UserOwner, name: &str) -> Option<PrefixReader> {
        if !can_have_separator(name) {
            return None;
        }
        self.prefix_reader(owner)
    }
}

fn can_have_separator(name: &str) -> bool {
    name.contains(is_separator)
}

/// A request with names of several namespaces needs a write for each, and each write an id of its own.
pub(crate) fn options_of_part(options: &WriteOptions, part: usize) -> WriteOptions {
    let mut options = options.clone();
    if part > 0 && !options.request_id.is_empty() {
        options.request_id += &format!("+{part}");
    }
    options
}
