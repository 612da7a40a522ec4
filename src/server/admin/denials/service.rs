//! The fields of [`DenialService`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use parking_lot::Mutex;

use super::logins::RecentDenials;
use super::topics::RecentTopics;
use crate::admin::chains::service::ChainService;
use crate::admin::context::shared::AdminContext;

/// Gathers the denied logins and topics of all nodes.
pub struct DenialService {
    pub(super) context: Arc<AdminContext>,
    pub(super) chains: Arc<ChainService>,
    pub(super) recent_denials: Arc<Mutex<RecentDenials>>,
    pub(super) recent_topics: Arc<Mutex<RecentTopics>>,
}

impl DenialService {
    pub(in crate::admin) fn new(context: &Arc<AdminContext>, chains: &Arc<ChainService>) -> Self {
        Self {
            context: Arc::clone(context),
            chains: Arc::clone(chains),
            recent_denials: Arc::new(Mutex::new(RecentDenials::new(context.clock.now()))),
            recent_topics: Arc::new(Mutex::new(RecentTopics::new(context.clock.now()))),
        }
    }
}
