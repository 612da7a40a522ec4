//! Remembers the last call of each site. The nodes copy these contacts from each other, and each saves them in a file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_cluster::request;
use portcullis_model::auth::Timestamp;
use portcullis_model::tasks::run_blocking;
use portcullis_model::text::read_file;
use portcullis_store::disk::write_private;
use portcullis_store::sites::{SiteContact, SiteContacts, SiteRecord};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use crate::admin::handle::Admin;

const FILE: &str = "sites-1";
const MAX_FILE_BYTES: usize = 64 << 20;
/// A crash loses the contacts of at most this time.
pub(super) const SAVE_INTERVAL: Duration = Duration::from_secs(30);
/// While many new sites call, the file is written at most this often.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const GATHER_TIMEOUT: Duration = Duration::from_secs(1);

/// The name of a site, and when it was created.
type SiteIdentity = (String, Timestamp);

#[derive(Default)]
pub struct ContactBook {
    contacts: Mutex<BTreeMap<SiteIdentity, SiteContact>>,
    is_unsaved: AtomicBool,
    is_loaded: AtomicBool,
    /// A site without a contact counts as one without a copy, so its first one is saved at once.
    has_new_site: Notify,
}

fn identity(site: &SiteRecord) -> SiteIdentity {
    (site.name.clone(), site.created_at)
}

impl ContactBook {
    pub(super) fn of(&self, site: &SiteRecord) -> Option<SiteContact> {
        self.contacts.lock().get(&identity(site)).cloned()
    }

    /// Records a call that begins now. It is later than all known ones, also if the clocks of the nodes differ.
    pub(super) fn begin(&self, site: &SiteRecord, now: Timestamp, fill: impl FnOnce(&mut SiteContact)) -> Timestamp {
        let mut contacts = self.contacts.lock();
        let contact = contacts.entry(identity(site)).or_insert_with(|| {
            self.has_new_site.notify_one();
            SiteContact {
                name: site.name.clone(),
                site_created_at: site.created_at,
                ..SiteContact::default()
            }
        });
        contact.seen_at = now.max(Timestamp(contact.seen_at.0 + 1));
        contact.has_ended = false;
        fill(contact);
        self.is_unsaved.store(true, Ordering::Relaxed);
        contact.seen_at
    }

    /// Records the end of the call that began at `seen_at`, unless the site has called again since.
    pub(super) fn end(&self, site: &SiteRecord, seen_at: Timestamp, fill: impl FnOnce(&mut SiteContact)) {
        let mut contacts = self.contacts.lock();
        if let Some(contact) = contacts.get_mut(&identity(site))
            && contact.seen_at == seen_at
        {
            contact.has_ended = true;
            fill(contact);
            self.is_unsaved.store(true, Ordering::Relaxed);
        }
    }

    fn merge(&self, others: Vec<SiteContact>) {
        let order = |contact: &SiteContact| (contact.seen_at, contact.has_ended);
        let mut contacts = self.contacts.lock();
        for mut other in others {
            let identity = (other.name.clone(), other.site_created_at);
            if let Some(own) = contacts.get_mut(&identity) {
                own.shared_at = own.shared_at.max(other.shared_at);
                other.shared_at = own.shared_at;
            }
            if contacts.get(&identity).is_none_or(|own| order(own) < order(&other)) {
                contacts.insert(identity, other);
                self.is_unsaved.store(true, Ordering::Relaxed);
            }
        }
    }

    /// The answer to another node. Fails until the file is read, because that can have the only word of a site.
    pub fn encode(&self, cluster_id: String) -> Result<Vec<u8>, String> {
        if !self.is_loaded.load(Ordering::Acquire) {
            return Err("this node has not read its contacts of sites yet".to_owned());
        }
        let contacts = self.contacts.lock().values().cloned().collect();
        let encoded = SiteContacts { cluster_id, contacts }.encode();
        encoded.map_err(|error| error.to_string())
    }

    /// The revisions in the file of another cluster mean nothing here. Blocking.
    fn load(&self, path: &Path, cluster_id: &str) {
        let saved = read_file(path, MAX_FILE_BYTES).ok();
        let saved = saved.and_then(|bytes| SiteContacts::decode(&bytes).ok());
        if let Some(saved) = saved.filter(|saved| saved.cluster_id == cluster_id) {
            self.merge(saved.contacts);
        }
        self.is_loaded.store(true, Ordering::Release);
    }

    /// Blocking.
    fn save(&self, path: &Path, cluster_id: String) {
        if !self.is_unsaved.swap(false, Ordering::Relaxed) {
            return;
        }
        let encoded = self.encode(cluster_id);
        if let Err(error) = encoded.and_then(|bytes| write_private(path, &bytes).map_err(|error| error.to_string())) {
            self.is_unsaved.store(true, Ordering::Relaxed);
            tracing::warn!(error, "contacts of sites not saved");
        }
    }
}

impl Admin {
    /// Adds the contacts of all nodes to those of this one. Returns whether each has answered.
    pub(super) async fn gather_contacts(&self) -> bool {
        if !self.store.is_centre() {
            return true;
        }
        let mut is_complete = true;
        for answer in self.ask_nodes(None, request::ReadSiteContacts {}, GATHER_TIMEOUT).await {
            match answer.result.ok().and_then(|bytes| SiteContacts::decode(&bytes).ok()) {
                Some(known) => self.site_contacts.merge(known.contacts),
                None => is_complete = false,
            }
        }
        is_complete
    }

    /// Reads the contacts from the data folder, and then keeps gathering and saving them.
    pub async fn keep_site_contacts(self, folder: PathBuf) {
        self.cluster.caught_up().await;
        let path = folder.join(FILE);
        let admin = self.clone();
        let file = path.clone();
        run_blocking(move || admin.site_contacts.load(&file, &admin.own_cluster_id())).await;
        loop {
            let started = Instant::now();
            if self.store.is_centre() {
                self.gather_contacts().await;
                let admin = self.clone();
                let file = path.clone();
                run_blocking(move || admin.tidy_and_save_contacts(&file)).await;
            }
            let _paused = timeout_at(started + MIN_INTERVAL, std::future::pending::<()>()).await;
            let _elapsed = timeout(SAVE_INTERVAL, self.site_contacts.has_new_site.notified()).await;
        }
    }

    fn tidy_and_save_contacts(&self, path: &Path) {
        let sites = self.store.sites();
        if sites.is_empty() {
            self.site_feed.drop_index();
        }
        let all = sites.into_iter().chain(self.store.deleted_sites());
        let known: BTreeSet<_> = all.map(|site| identity(&site)).collect();
        // Another node can know a site that this one has not applied yet.
        let recent = Timestamp(self.clock.now().0.saturating_sub(3_600_000));
        let book = &self.site_contacts;
        book.contacts
            .lock()
            .retain(|identity, contact| known.contains(identity) || contact.seen_at > recent);
        book.save(path, self.own_cluster_id());
    }
}
