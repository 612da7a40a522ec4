//! The copy of a site. The model in the server compares its decisions with those of the centre.

use portcullis_model::auth::{Ban, ClusterKey};

use super::bans::{add_ban, username};
use super::*;
use crate::command::CopyStep;
use crate::sites::{ChangesRequest, CopiedRecord, CopyDraft, CopyError, CopyState, RecordPage, ScopeIndex, SiteRecord};

struct CentreAndSite {
    centre: Store,
    site: Store,
    index: ScopeIndex,
    record: SiteRecord,
    draft: CopyDraft,
    folders: [TempDir; 2],
}

impl CentreAndSite {
    fn new() -> Self {
        let (centre_folder, centre) = finalised_store();
        let (site_folder, site) = new_store();
        accept(&site, command::SetClusterVersion(NEWEST_VERSION));
        for store in [&centre, &site] {
            store.set_root_keys(vec![ClusterKey::new([1; 32])]).unwrap();
            add_keys(store);
        }
        accept(&site, follow(false));
        let mut record = SiteRecord::default();
        record.terms.scope.chain = "global".into();
        Self {
            index: ScopeIndex::build(&centre, |_| false).unwrap(),
            draft: CopyDraft::load(&site),
            record,
            centre,
            site,
            folders: [centre_folder, site_folder],
        }
    }

    fn page(&mut self, from: Vec<u8>, max_bytes: usize) -> RecordPage {
        self.index.refresh().unwrap();
        let records = self.index.summary(&self.record, NEWEST_VERSION).unwrap().records;
        let request = self.draft.request(records, from, max_bytes);
        self.index.page(&self.record, NEWEST_VERSION, &request).unwrap()
    }

    fn update(&mut self, page: &RecordPage, step: CopyStep) -> command::UpdateCopy {
        command::UpdateCopy {
            changes: self.draft.take_page(page, |_| true).unwrap(),
            step,
            state: CopyState::default(),
            revocations: Vec::new(),
        }
    }

    /// Returns the number of records that the centre has sent.
    fn copy(&mut self) -> usize {
        let page = self.page(Vec::new(), usize::MAX);
        let update = self.update(&page, CopyStep::Switch);
        accept(&self.site, update);
        assert_eq!(self.draft.digest(), page.scope.digest);
        records_in(&page)
    }

    fn add_users(&self, count: usize) {
        let names: Vec<_> = (0..count).map(|number| format!("meter-{number}")).collect();
        let rows: Vec<_> = names.iter().map(|name| (name.as_str(), "$hash$")).collect();
        accept(&self.centre, import(OnConflict::Replace, &rows));
    }

    fn has_ban(&self, name: &str) -> bool {
        let key = crate::state::key::ban("", &username(name));
        self.site
            .get::<Ban>(&key)
            .is_some_and(|ban| ban.is_active(Timestamp(1000)))
    }
}

fn follow(replaces_chain: bool) -> command::Follow {
    command::Follow {
        site: "plant-7".into(),
        endpoints: vec!["https://centre:7600".into()],
        credentials: SecretText::new("{}"),
        replaces_chain,
    }
}

fn add_keys(store: &Store) {
    let root = ClusterKey::new([1; 32]);
    let keys = ClusterKeys {
        permanent: ClusterKey::new([2; 32]),
        logins: ClusterKey::new([3; 32]),
        data: vec![(1, ClusterKey::new([4; 32]))],
    };
    let ring = WrappedKeys {
        version: 1,
        root_id: root.id(),
        ciphertext: keys.encrypt(&root).unwrap(),
        ..WrappedKeys::default()
    };
    accept(store, command::SetKeyRing(ring));
}

fn records_in(page: &RecordPage) -> usize {
    page.ranges.iter().map(|range| range.records.len()).sum()
}

fn lift_ban(name: &str) -> command::RemoveBans {
    command::RemoveBans {
        bans: vec![command::BanKey {
            namespace: String::new(),
            subject: username(name),
        }],
        only_expired: false,
    }
}

#[test]
fn one_changed_user_costs_one_chunk() {
    let mut pair = CentreAndSite::new();
    pair.add_users(3000);
    assert_eq!(pair.copy(), 3002);
    assert_eq!(pair.copy(), 0);
    accept(&pair.centre, delete_user("meter-7"));
    assert!(pair.copy() < 40);
    assert_eq!(read(&pair.site, "meter-7"), None);
    assert_eq!(last_revocations(&pair.site).len(), 1);
}

#[test]
fn a_copy_goes_on_after_a_restart_and_shows_nothing_until_it_is_whole() {
    let mut pair = CentreAndSite::new();
    pair.add_users(1000);
    let mut sent = 0;
    loop {
        pair.draft = CopyDraft::load(&pair.site);
        let page = pair.page(Vec::new(), 8 << 10);
        sent += records_in(&page);
        let update = pair.update(&page, CopyStep::Keep);
        accept(&pair.site, update);
        assert_eq!(read(&pair.site, "meter-7"), None);
        if pair.draft.digest() == page.scope.digest {
            break;
        }
    }
    // Each restart repeats at most the chunk in which the last page has ended.
    assert!((1002..1200).contains(&sent), "{sent}");
    assert_eq!(pair.copy(), 0);
    assert!(read(&pair.site, "meter-7").is_some());
}

#[test]
fn a_site_cannot_change_its_copy_but_keeps_its_own_bans() {
    let mut pair = CentreAndSite::new();
    pair.add_users(1);
    for name in ["both", "central"] {
        accept(&pair.centre, add_ban("", username(name), None));
    }
    pair.copy();
    let changes = [
        create_user("ada"),
        delete_user("meter-0"),
        create_authenticator("other"),
        delete_authenticator(BUILT_IN),
        lift_ban("central").into(),
    ];
    for change in changes {
        let refusal = refusal_of(&pair.site, change).to_string();
        assert!(refusal.contains("https://centre:7600"), "{refusal}");
    }

    accept(&pair.site, add_ban("", username("both"), None));
    for name in ["both", "central"] {
        accept(&pair.centre, lift_ban(name));
    }
    pair.copy();
    assert!(pair.has_ban("both") && !pair.has_ban("central"));
    accept(&pair.site, lift_ban("both"));

    accept(&pair.site, command::Unfollow);
    accept(&pair.site, delete_user("meter-0"));
}

#[test]
fn the_bans_of_a_site_and_of_its_centre_each_keep_their_own_end() {
    let mut pair = CentreAndSite::new();
    accept(&pair.site, add_ban("", username("ada"), None));
    accept(&pair.centre, add_ban("", username("ada"), Some(1)));
    accept(&pair.centre, add_ban("", username("bob"), None));
    pair.copy();
    accept(&pair.site, add_ban("", username("bob"), Some(1)));
    assert!(pair.has_ban("ada") && pair.has_ban("bob"));

    accept(&pair.site, lift_ban("ada"));
    accept(&pair.centre, lift_ban("bob"));
    pair.copy();
    assert!(!pair.has_ban("ada") && !pair.has_ban("bob"));
}

#[test]
fn a_site_that_follows_again_loses_the_bans_that_were_lifted_meanwhile() {
    let mut pair = CentreAndSite::new();
    accept(&pair.centre, add_ban("", username("ada"), None));
    accept(&pair.site, add_ban("", username("bob"), None));
    pair.copy();
    accept(&pair.site, command::Unfollow);
    accept(&pair.centre, lift_ban("ada"));
    accept(&pair.site, follow(true));
    pair.draft = CopyDraft::load(&pair.site);
    pair.copy();
    assert!(!pair.has_ban("ada") && pair.has_ban("bob"));
}

#[test]
fn a_broken_page_is_refused_and_changes_nothing() {
    let mut pair = CentreAndSite::new();
    pair.add_users(200);
    let good = pair.page(Vec::new(), usize::MAX);
    let full = good.ranges.iter().position(|range| range.records.len() > 1).unwrap();
    let faults: [fn(&mut RecordPage, usize); 7] = [
        |page, _| page.ranges.reverse(),
        |page, _| page.scope.records = u64::MAX,
        |page, full| page.ranges[full].records.reverse(),
        |page, full| page.ranges[full].to = Some(page.ranges[full].from.clone()),
        |page, full| page.ranges[full].records[0].truncate(9),
        |page, full| page.ranges[full].records[0].push(0),
        |page, full| page.ranges[full].records[0] = vec![0; 1 << 20],
    ];
    for (number, fault) in faults.into_iter().enumerate() {
        let mut page = good.clone();
        fault(&mut page, full);
        assert!(pair.draft.take_page(&page, |_| true).is_err(), "fault {number}");
        assert_eq!((pair.draft.digest(), pair.draft.records()), (0, 0));
    }
    let is_no_authenticator = |record: &CopiedRecord| !matches!(record, CopiedRecord::Authenticator(..));
    let error = pair.draft.take_page(&good, is_no_authenticator).unwrap_err();
    assert_eq!(error, CopyError::Unknown(format!("the authenticator `{BUILT_IN}`")));
}

#[test]
fn a_copy_that_no_centre_can_have_had_does_not_replace_the_last_good_one() {
    let mut pair = CentreAndSite::new();
    pair.add_users(1);
    pair.copy();
    accept(&pair.centre, create_authenticator("second"));
    let page = pair.page(Vec::new(), usize::MAX);
    let mut update = pair.update(&page, CopyStep::Switch);
    update
        .changes
        .retain(|change| matches!(change.record(), Some(CopiedRecord::Chain(_))));
    assert!(refusal_of(&pair.site, update).to_string().contains("inconsistent"));
    assert!(read(&pair.site, "meter-0").is_some());
}

#[test]
fn a_refusal_after_several_pieces_leaves_no_trace() {
    let mut pair = CentreAndSite::new();
    pair.copy();
    pair.add_users(50);
    accept(&pair.centre, create_authenticator("second"));
    let page = pair.page(Vec::new(), usize::MAX);
    let mut update = pair.update(&page, CopyStep::Switch);
    update
        .changes
        .retain(|change| !matches!(change.record(), Some(CopiedRecord::Authenticator(..))));
    let before = pair.site.applied().state_hash;
    assert!(refusal_of(&pair.site, update).to_string().contains("inconsistent"));
    assert_eq!((pair.site.user_count(), pair.site.applied().state_hash), (0, before));
}

#[test]
fn a_reader_keeps_its_whole_copy_during_a_switch_and_the_new_one_reaches_the_disk() {
    let mut pair = CentreAndSite::new();
    pair.add_users(10);
    pair.copy();
    let of_reader = pair.site.view_for_long();
    pair.add_users(300);
    pair.copy();
    assert_eq!(
        (
            of_reader.blocks.count(&[crate::state::key::USERS]),
            pair.site.user_count()
        ),
        (10, 300)
    );

    pair.site.close().unwrap();
    let (opened, damage) = open(pair.folders[1].path(), None);
    assert_eq!((opened.user_count(), damage), (300, None));
}

#[test]
fn a_crash_during_a_large_write_rebuilds_the_store_and_keeps_no_damaged_one() {
    let (folder, store) = finalised_store();
    let snapshots = TempDir::new().unwrap();
    let snapshot = write_snapshot(&store, snapshots.path());
    let applied = store.applied();
    store.checkpoint().unwrap();
    let marker = (
        vec![crate::state::key::META],
        Some(crate::state::write_behind::UNFINISHED.into()),
    );
    store.view().database.write([marker]).unwrap();
    drop(store);

    let (store, reason) = open(folder.path(), Some(&snapshot));
    assert!(reason.unwrap().contains("large change"));
    assert_eq!(store.applied(), applied);
    let beside = std::fs::read_dir(store.view().database.folder().parent().unwrap()).unwrap();
    assert_eq!(beside.filter(|item| item.as_ref().unwrap().path().is_dir()).count(), 1);
}

#[test]
fn a_recent_change_costs_one_record_and_none_outside_the_scope() {
    let mut pair = CentreAndSite::new();
    pair.add_users(500);
    pair.copy();
    let request = ChangesRequest {
        after: pair.centre.applied().index,
        until: u64::MAX,
        from: Vec::new(),
        max_bytes: usize::MAX,
    };
    accept(&pair.centre, delete_user("meter-7"));
    accept(&pair.centre, create_user("ada"));
    pair.index.refresh().unwrap();
    let page = pair.index.changes(&pair.record, NEWEST_VERSION, &request).unwrap();
    assert_eq!((page.ranges.len(), records_in(&page)), (2, 1));
    pair.update(&page, CopyStep::Keep);
    assert_eq!(pair.draft.digest(), page.scope.digest);

    pair.record.terms.scope.groups = vec!["other".into()];
    assert!(
        pair.index
            .changes(&pair.record, NEWEST_VERSION, &request)
            .unwrap()
            .ranges
            .is_empty()
    );
}

#[test]
fn an_early_revocation_shortens_no_ban_and_ends_when_the_centre_takes_it_back() {
    let mut pair = CentreAndSite::new();
    pair.add_users(3);
    accept(&pair.centre, add_ban("", username("long"), None));
    pair.copy();
    let after = pair.centre.applied().index;
    let set_disabled = |disabled| {
        update_user(
            "meter-1",
            UserChange {
                disabled: Some(disabled),
                ..UserChange::default()
            },
        )
    };
    accept(&pair.centre, delete_user("meter-0"));
    accept(&pair.centre, set_disabled(true));
    accept(&pair.centre, add_ban("", username("new"), None));
    accept(&pair.centre, lift_ban("long"));
    accept(&pair.centre, add_ban("", username("long"), Some(500)));
    let sent = pair
        .centre
        .revocations_for_site(&pair.record.terms.scope, after, usize::MAX)
        .unwrap();
    let update = command::UpdateCopy {
        revocations: pair.site.early_revocations(&sent),
        ..pair.update(&RecordPage::default(), CopyStep::Keep)
    };
    accept(&pair.site, update);
    let disabled =
        |site: &Store| ["meter-0", "meter-1", "meter-2"].map(|name| read(site, name).map(|user| user.disabled));
    assert_eq!(disabled(&pair.site), [Some(true), Some(true), Some(false)]);
    assert!(pair.has_ban("new") && pair.has_ban("long"));

    accept(&pair.centre, set_disabled(false));
    accept(&pair.centre, lift_ban("new"));
    pair.draft = CopyDraft::load(&pair.site);
    pair.copy();
    assert_eq!(disabled(&pair.site), [None, Some(false), Some(false)]);
    assert!(!pair.has_ban("new") && !pair.has_ban("long"));
}
