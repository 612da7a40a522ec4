//! Chains that contain an unsaved authenticator, for login tests.

use std::sync::Arc;
use std::time::Duration;

use portcullis_model::auth::{AuthenticatorRecord, Chain, GLOBAL_CHAIN, Link};

use super::reconcile::{Reconciler, link};

impl Reconciler {
    /// The chain that would decide for a listener if the draft were saved. The draft replaces the authenticator with its id, or is the last
    /// one. Waits until the state of its backend is known, at most for `limit`.
    pub async fn chain_with_draft(
        &self,
        draft: &AuthenticatorRecord,
        listener: &str,
        limit: Duration,
    ) -> Result<Arc<Chain>, String> {
        if draft.is_rule_source() {
            return Err("a rule source decides no logins: save it, and then check a topic".to_owned());
        }
        let mut links = self.links_beside(&draft.key.chain, listener)?;
        let instance = self.open_unsaved(draft, limit).await;
        let name = draft.key.chain.clone();
        let draft = link(draft, instance.map_err(|error| error.to_string())?, Arc::default());
        match links.iter_mut().find(|link| link.id == draft.id) {
            Some(saved) => *saved = draft,
            None => links.push(draft),
        }
        Ok(Arc::new(Chain {
            skips_stored_rules: false,
            name,
            links,
            sources: Vec::new(),
        }))
    }

    /// The links of a chain, if it decides for the listener.
    fn links_beside(&self, chain: &str, listener: &str) -> Result<Vec<Link>, String> {
        match self.chain_named(listener) {
            Some(own) if chain == listener => Ok(own.links.clone()),
            // The draft is the first authenticator of this chain.
            None if chain == listener => Ok(Vec::new()),
            None if chain == GLOBAL_CHAIN => Ok(self.chain(listener).links.clone()),
            Some(_) if chain == GLOBAL_CHAIN => Err(format!(
                "the chain `{chain}` does not decide for the listener `{listener}`, which has its own chain"
            )),
            _ => Err(format!(
                "the chain `{chain}` decides only for the listener with this name"
            )),
        }
    }
}
