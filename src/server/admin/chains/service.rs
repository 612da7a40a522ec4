//! The fields of [`ChainService`]. Its methods are in the other files of this folder.

use std::sync::Arc;
use std::time::Duration;

use super::peaks::PeakRates;
use crate::admin::context::shared::AdminContext;

/// Reads the chains: their authenticators, their rules and their status.
pub struct ChainService {
    pub(super) context: Arc<AdminContext>,
    /// The longest time for a decision that a broker or proxy asks for. `None` without adapters.
    pub(super) adapter_timeout: Option<Duration>,
    pub(super) peak_rates: Arc<PeakRates>,
}

impl ChainService {
    pub(in crate::admin) fn new(context: &Arc<AdminContext>, adapter_timeout: Option<Duration>) -> Self {
        Self {
            context: Arc::clone(context),
            adapter_timeout,
            peak_rates: Arc::default(),
        }
    }
}
