//! Shared state of all pages.

use std::sync::Arc;

use maud::Markup;
use parking_lot::{Mutex, MutexGuard};
use portcullis_model::auth::Clock;
use portcullis_server::admin::{AdminServices, ClusterView};
use tokio_util::sync::CancellationToken;

use crate::assets::Assets;
use crate::logins::history::History;
use crate::settings::Settings;
use crate::ui::text_direction::isolate_controls;
use crate::web::base_path::with_base;
use crate::web::live::Hub;

/// Pages call a cluster without a name by the start of its id.
const SHORT_ID_CHARS: usize = 8;

/// Shared state of all pages.
pub struct AppState {
    /// The view for content that all sessions share. Everything else uses the view of its session.
    pub(crate) admin: ClusterView,
    pub(crate) clock: Arc<dyn Clock>,
    /// Ends event streams.
    pub(crate) shutdown: CancellationToken,
    pub(crate) settings: Settings,
    pub(crate) assets: Assets,
    history: Mutex<History>,
    pub(crate) hub: Hub,
}

impl AppState {
    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }

    pub(crate) fn cluster_name<'a>(&'a self, cluster_id: &'a str) -> &'a str {
        match self.settings.cluster_name.as_str() {
            "" => cluster_id.get(..SHORT_ID_CHARS).unwrap_or("Portcullis"),
            name => name,
        }
    }

    /// The text of a page or a fragment as it goes to the browser.
    pub(crate) fn finish_html(&self, markup: Markup) -> String {
        with_base(isolate_controls(markup.into_string()), self.settings.base_path())
    }

    /// Compresses the stylesheet and the scripts.
    pub fn new(admin: AdminServices, clock: Arc<dyn Clock>, shutdown: CancellationToken, settings: Settings) -> Self {
        Self {
            admin: ClusterView::shared(admin),
            clock,
            shutdown,
            assets: Assets::embedded(),
            history: Mutex::default(),
            hub: Hub::new(settings.max_live_pages),
            settings,
        }
    }
}
