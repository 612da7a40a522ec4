//! Lists the files and variables that the stored settings name. No backup and no snapshot contains them.

use std::collections::BTreeSet;

use portcullis_backends::named_secrets;
use portcullis_model::auth::AuthenticatorFeed as _;
use portcullis_store::Store;

/// Returns each `file:NAME` and `env:NAME` of the authenticators, the rule sources and single sign-on. The store must have its root key.
pub fn needed_secrets(store: &Store) -> Vec<String> {
    let mut references = Vec::new();
    for record in store.authenticators() {
        let copied = store.copied_files(&record.key);
        let named = named_secrets(&record.settings).into_iter();
        references.extend(named.filter(|reference| !copied.contains_key(&reference.name)));
    }
    if let Some(provider) = &store.sign_in().provider {
        references.extend(named_secrets(provider.expose()));
    }
    let names: BTreeSet<_> = references.into_iter().map(|reference| reference.name).collect();
    Vec::from_iter(names)
}
