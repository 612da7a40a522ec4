//! Three nodes that share one store, as Raft would keep it equal. Each has its own caches, and copies only when a step says so.

use std::collections::BTreeSet;
use std::sync::Arc;

use portcullis_model::auth::{BoxFuture, CopyPage};
use portcullis_store::Store;
use tempfile::TempDir;

use crate::login::LoginCaches;
use crate::login::copies::{Links, PageRequest};
use crate::login::tests::node::TestNode;
use crate::permissions::LoginTable;

pub(super) const PLACES: [usize; 3] = [0, 1, 2];
/// About five entries.
const SMALL_TABLE_BYTES: usize = 1750;
/// A page has one or two logins, so that a transfer can break off in its middle.
const PAGE_BYTES: usize = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Running,
    Paused,
    Crashed,
    Removed,
}

pub(super) struct Member {
    id: u64,
    pub(super) condition: Condition,
    pub(super) caches: Arc<LoginCaches>,
    folder: TempDir,
}

pub(super) struct Members {
    pub(super) all: Vec<Member>,
    /// The first node of each pair cannot open connections to the second.
    pub(super) cut_links: BTreeSet<(usize, usize)>,
    store: Store,
    last_id: u64,
    pub(super) has_small_tables: bool,
}

/// The links of one member.
struct MemberLinks<'a> {
    members: &'a Members,
    place: usize,
    /// The links fail after this many pages.
    pages_left: parking_lot::Mutex<usize>,
}

impl Members {
    pub(super) fn new(node: &TestNode, has_small_tables: bool) -> Self {
        let mut members = Self {
            all: Vec::new(),
            cut_links: BTreeSet::new(),
            store: node.store.clone(),
            last_id: 0,
            has_small_tables,
        };
        for _ in PLACES {
            let member = members.new_member(node);
            members.all.push(member);
        }
        members
    }

    fn new_member(&mut self, node: &TestNode) -> Member {
        self.last_id += 1;
        let folder = TempDir::new().unwrap();
        Member {
            id: self.last_id,
            condition: Condition::Running,
            caches: self.start_caches(node, &folder),
            folder,
        }
    }

    fn start_caches(&self, node: &TestNode, folder: &TempDir) -> Arc<LoginCaches> {
        let mut caches = node.start_caches(folder);
        if self.has_small_tables {
            let saved = caches.memory.table.page(0, true).entries;
            caches.memory.table = LoginTable::with_limit(SMALL_TABLE_BYTES);
            for entry in saved {
                caches.memory.table.put(entry, caches.clock.now());
            }
        }
        Arc::new(caches)
    }

    /// Starts a new process with the member's folder. A removed member is replaced by a new one.
    pub(super) fn start(&mut self, place: usize, node: &TestNode) {
        if self.all[place].condition == Condition::Removed {
            self.all[place] = self.new_member(node);
            return;
        }
        self.all[place].caches = self.start_caches(node, &self.all[place].folder);
        self.all[place].condition = Condition::Running;
    }

    pub(super) fn running(&self) -> Vec<usize> {
        PLACES
            .into_iter()
            .filter(|place| self.all[*place].condition == Condition::Running)
            .collect()
    }

    pub(super) fn reaches(&self, from: usize, to: usize) -> bool {
        self.all[to].condition == Condition::Running && !self.cut_links.contains(&(from, to))
    }

    /// Whether each running member reaches each other one, also through the third.
    pub(super) fn are_connected(&self) -> bool {
        let running = self.running();
        let has_path = |from, to| {
            running
                .iter()
                .any(|&third| self.reaches(from, third) && self.reaches(third, to))
        };
        running.iter().all(|&from| running.iter().all(|&to| has_path(from, to)))
    }

    pub(super) async fn copy(&self, place: usize, pages: usize) {
        let links = MemberLinks {
            members: self,
            place,
            pages_left: pages.into(),
        };
        self.all[place].caches.copy_once(&links).await;
    }
}

impl Links for MemberLinks<'_> {
    fn store(&self) -> &Store {
        &self.members.store
    }

    fn own_id(&self) -> u64 {
        self.members.all[self.place].id
    }

    fn others(&self) -> Vec<u64> {
        let members = self
            .members
            .all
            .iter()
            .filter(|member| member.condition != Condition::Removed);
        members
            .map(|member| member.id)
            .filter(|id| *id != self.own_id())
            .collect()
    }

    fn read(&self, mut page: PageRequest) -> BoxFuture<'_, Result<CopyPage, String>> {
        let all = &self.members.all;
        let other = all.iter().position(|member| member.id == page.node).unwrap();
        let mut pages_left = self.pages_left.lock();
        let mut result = Err("no connection".to_owned());
        if *pages_left > 0 && self.members.reaches(self.place, other) {
            *pages_left -= 1;
            page.request.max_bytes = page.request.max_bytes.min(PAGE_BYTES);
            result = Ok(all[other].caches.copies_for(self.store(), &page.request));
        }
        Box::pin(std::future::ready(result))
    }
}
