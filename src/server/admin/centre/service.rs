//! The fields of [`CentreService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use super::contacts::ContactBook;
use super::waiting::SiteFeed;
use crate::admin::context::shared::AdminContext;

/// Keeps what a centre knows of its sites: their scopes and their machines.
#[derive(Clone)]
pub struct CentreService {
    pub(super) context: Arc<AdminContext>,
    pub(super) site_contacts: Arc<ContactBook>,
    pub(super) site_feed: Arc<SiteFeed>,
}

impl CentreService {
    pub(in crate::admin) fn new(context: &Arc<AdminContext>, site_contacts: Arc<ContactBook>) -> Self {
        Self {
            context: Arc::clone(context),
            site_contacts,
            site_feed: Arc::default(),
        }
    }
}
