//! Remembers the last call of each machine of each site. The nodes copy these contacts from each other, and each saves them in a file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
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

use super::machines::{CallingMachine, Machines};
use super::service::CentreService;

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
    contacts: Mutex<BTreeMap<SiteIdentity, Machines>>,
    is_unsaved: AtomicBool,
    is_loaded: AtomicBool,
    /// Receipts do not count a machine without a contact, so its first one is saved at once.
    has_new_machine: Notify,
}

fn identity(site: &SiteRecord) -> SiteIdentity {
    (site.name.clone(), site.created_at)
}

impl ContactBook {
    pub(super) fn of(&self, site: &SiteRecord) -> Vec<SiteContact> {
        let contacts = self.contacts.lock();
        contacts
            .get(&identity(site))
            .map(|machines| machines.0.clone())
            .unwrap_or_default()
    }

    /// Records a call that begins now. It is later than all known ones of its machine, also if the clocks of the nodes differ.
    pub(crate) fn begin(
        &self,
        site: &SiteRecord,
        caller: CallingMachine<'_>,
        now: Timestamp,
        fill: impl FnOnce(&mut SiteContact),
    ) -> SiteContact {
        let mut contacts = self.contacts.lock();
        let machines = contacts.entry(identity(site)).or_default();
        let known = machines.last_contact_of(caller).cloned();
        let is_new = known.is_none();
        let mut contact = known.unwrap_or_else(|| SiteContact {
            name: site.name.clone(),
            site_created_at: site.created_at,
            first_seen_at: now,
            ..SiteContact::default()
        });
        contact.run = caller.run;
        contact.seen_at = now.max(Timestamp(contact.seen_at.0 + 1));
        contact.has_ended = false;
        fill(&mut contact);
        machines.add(contact.clone());
        self.is_unsaved.store(true, Ordering::Relaxed);
        if is_new || contact.has_unfollowed {
            self.has_new_machine.notify_one();
        }
        contact
    }

    /// Adds each contact, unless its machine has called again since.
    pub(crate) fn merge(&self, others: impl IntoIterator<Item = SiteContact>) {
        let mut contacts = self.contacts.lock();
        for mut other in others {
            let machines = contacts.entry((other.name.clone(), other.site_created_at)).or_default();
            for contact in other.take_other_cluster().into_iter().chain([other]) {
                if machines.add(contact) {
                    self.is_unsaved.store(true, Ordering::Relaxed);
                }
            }
        }
    }

    /// The answer to another node. Fails until the file is read, because that can have the only word of a site.
    pub fn encode(&self, cluster_id: String) -> Result<Vec<u8>, String> {
        if !self.is_loaded.load(Ordering::Acquire) {
            return Err("this node has not read its contacts of sites yet".to_owned());
        }
        let contacts = self
            .contacts
            .lock()
            .values()
            .flat_map(|machines| machines.0.clone())
            .collect();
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

impl CentreService {
    /// The last call of each machine of a site.
    pub(crate) fn site_contacts(&self) -> &ContactBook {
        &self.site_contacts
    }

    /// Adds the contacts of all nodes to those of this one. Returns whether each has answered.
    pub(in crate::admin) async fn gather_contacts(&self) -> bool {
        if !self.context.store.is_centre() {
            return true;
        }
        let mut is_complete = true;
        for answer in self
            .context
            .ask_nodes(None, request::ReadSiteContacts {}, GATHER_TIMEOUT)
            .await
        {
            match answer.result.ok().and_then(|bytes| SiteContacts::decode(&bytes).ok()) {
                Some(known) => self.site_contacts.merge(known.contacts),
                None => is_complete = false,
            }
        }
        is_complete
    }

    /// Reads the contacts from the data folder, and then keeps gathering and saving them.
    pub async fn keep_site_contacts(self: Arc<Self>, folder: PathBuf) {
        self.context.cluster.caught_up().await;
        let path = folder.join(FILE);
        let service = self.clone();
        let file = path.clone();
        run_blocking(move || service.site_contacts.load(&file, &service.context.own_cluster_id())).await;
        loop {
            let started = Instant::now();
            if self.context.store.is_centre() {
                self.gather_contacts().await;
                let service = self.clone();
                let file = path.clone();
                run_blocking(move || service.tidy_and_save_contacts(&file)).await;
            }
            let _paused = timeout_at(started + MIN_INTERVAL, std::future::pending::<()>()).await;
            let _elapsed = timeout(SAVE_INTERVAL, self.site_contacts.has_new_machine.notified()).await;
        }
    }

    fn tidy_and_save_contacts(&self, path: &Path) {
        let sites = self.context.store.sites();
        if sites.is_empty() {
            self.site_feed.drop_index();
        }
        let all = sites.into_iter().chain(self.context.store.deleted_sites());
        let known: BTreeMap<_, _> = all.map(|site| (identity(&site), site)).collect();
        // Another node can know a site that this one has not applied yet.
        let recent = Timestamp(self.context.clock.now().0.saturating_sub(3_600_000));
        let book = &self.site_contacts;
        book.contacts.lock().retain(|identity, Machines(machines)| {
            match known.get(identity) {
                Some(site) => self.sort_out_machines(site, machines),
                None => machines.retain(|contact| contact.seen_at > recent),
            }
            !machines.is_empty()
        });
        book.save(path, self.context.own_cluster_id());
    }
}
